import { expect, test } from "vitest";
import type { AliasView, ArtifactView } from "../../api/schema";
import { aliasesOf, liveVersion } from "./live";

const VERSIONS = ["new", "old"].map((id) => ({ id, digest: id, owner: "" }) as ArtifactView);

const alias = (alias: string, id: string, at: string, owner = ""): AliasView =>
  ({ alias, owner, history: [{ id, digest: id, at }] }) as AliasView;

test.each([
  ["the champion", [alias("model@next", "new", "2"), alias("model@champion", "old", "1")], "old"],
  ["the last move", [alias("model@a", "new", "1"), alias("model@b", "old", "2")], "old"],
  ["no other artifact", [alias("model2@champion", "old", "1")], undefined],
  ["no other owner", [alias("model@champion", "old", "1", "ads")], undefined],
])("the live version follows %s", (_, aliases, id) => {
  expect(liveVersion(VERSIONS, aliasesOf("model", aliases))?.id).toBe(id);
});
