import { useState } from "react";
import { api } from "../../api/client";
import { parseAsWritten } from "../../api/numbers";
import { useCan } from "../../api/session";
import { Button } from "../../parts/Button";
import { Confirm } from "../../parts/Dialog";
import { isObject } from "../../parts/values";

/** Sends the signal that a step waits for. */
export function Signal({ name: signal }: { name: string }) {
  const [isOpen, setOpen] = useState(false);
  const [text, setText] = useState("{}");
  const [isWrong, setWrong] = useState(false);
  const maySend = useCan("author");
  const send = api.useMutation("post", "/v1/signals/{name}", { onSuccess: () => setOpen(false) });
  // The name can depend on values that only the cluster knows.
  if (!maySend || signal.includes("${{")) return null;
  const confirm = () => {
    const values = parseObject(text);
    setWrong(!values);
    if (values) send.mutate({ params: { path: { name: signal } }, body: { values } });
  };
  return (
    <>
      <Button onClick={() => setOpen(true)}>Send the signal…</Button>
      {isOpen && (
        <Confirm
          title={`Send the signal ${signal}`}
          action="Send"
          busy={send.isPending}
          onConfirm={confirm}
          onClose={() => setOpen(false)}
        >
          <label>
            Values, as a JSON object. All steps that wait for this signal get them.
            <textarea
              className="field"
              rows={4}
              spellCheck={false}
              value={text}
              aria-invalid={isWrong || undefined}
              onChange={(event) => setText(event.target.value)}
            />
          </label>
          {isWrong && <p className="error">Enter a JSON object, like {'{"rows": 87}'}.</p>}
        </Confirm>
      )}
    </>
  );
}

function parseObject(text: string): Record<string, unknown> | undefined {
  try {
    const value = parseAsWritten(text);
    return isObject(value) ? value : undefined;
  } catch {
    return undefined;
  }
}
