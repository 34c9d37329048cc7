// A notebook can be hostile. Its HTML must not run scripts, send requests, or imitate parts of the page.
import DOMPurify from "dompurify";

const TAGS =
  `a abbr b blockquote br caption code dd del details div dl dt em figcaption figure h1 h2 h3 h4 h5 h6 hr i img
  ins kbd li mark ol p pre s small span strong sub summary sup table tbody td tfoot th thead tr u ul`.split(/\s+/);
const ATTRIBUTES = ["alt", "class", "colspan", "href", "rowspan", "src", "start", "title", "width"];

const purifier = DOMPurify(window);

purifier.addHook("uponSanitizeAttribute", (_, attribute) => {
  const { attrName: name, attrValue: value } = attribute;
  // The content security policy would allow an image from the coordinator itself.
  if (name === "src") attribute.keepAttr = /^data:image\//.test(value);
  if (name === "class") attribute.keepAttr = value.split(" ").every((it) => it.startsWith("ansi-"));
});

purifier.addHook("afterSanitizeAttributes", (element) => {
  if (element.tagName === "IMG" && !element.hasAttribute("src")) {
    element.setAttribute("alt", `${element.getAttribute("alt") || "Image"} (not stored in the notebook)`);
  }
});

/**
 * Disables styles and event handlers, because even parsing one reports a violation of the content security policy.
 * Safety does not depend on this.
 */
function withoutViolations(html: string): string {
  return html
    .replace(/<style\b[^]*?(<\/style\s*>|$)/gi, "")
    .replace(/<[a-z][^<>]*/gi, (tag) => tag.replace(/\s(style|on[a-z]+)(?=\s*=)/gi, " data-$1"));
}

export function sanitize(html: string): string {
  return purifier.sanitize(withoutViolations(html), {
    ALLOWED_TAGS: TAGS,
    ALLOWED_ATTR: ATTRIBUTES,
    ALLOW_ARIA_ATTR: false,
    ALLOW_DATA_ATTR: false,
  });
}

/** Keeps only the links to web pages. JupyterLab also makes links of addresses in plain text, after `sanitize`. */
export function restrictLinks(host: HTMLElement): void {
  for (const link of host.querySelectorAll("a")) {
    if (/^(https?:\/\/|mailto:)/i.test(link.getAttribute("href") ?? "")) {
      link.target = "_blank";
      link.rel = "noopener noreferrer";
    } else link.removeAttribute("href");
  }
}
