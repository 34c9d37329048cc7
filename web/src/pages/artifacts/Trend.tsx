import { useQueries } from "@tanstack/react-query";
import type { ArtifactView } from "../../api/schema";
import { Card } from "../../parts/Card";
import { Plot } from "../../parts/plot/Plot";
import { contentOf } from "./content";
import { choiceOf, sourceOf } from "./versions";

const VERSIONS = 30;
/** Longer artifacts are no numbers. */
const MAX_BYTES = 40;

interface Props {
  versions: ArtifactView[];
  selected: ArtifactView;
  onSelect: (id: string) => void;
}

/** A number over the last versions. Other artifacts have no plot. */
export function Trend({ versions, selected, onSelect }: Props) {
  const short = versions
    .filter(({ owner }) => owner === selected.owner)
    .slice(0, VERSIONS)
    .filter(({ bytes, directory }) => bytes <= MAX_BYTES && !directory)
    .reverse();
  const contents = useQueries({ queries: short.map(sourceOf).map(contentOf) });
  const points = short.flatMap(({ id, digest, created_at }, i) => {
    const content = contents[i]?.data;
    if (content?.kind !== "number") return [];
    const choice = choiceOf(versions, { id, digest });
    return [{ at: created_at, value: content.value, isMarked: id === selected.id, onOpen: () => onSelect(choice) }];
  });
  if (points.length < 2) return null;
  return (
    <Card title={`Last ${points.length} versions`}>
      <div className="content">
        <Plot label={selected.name} points={points} />
      </div>
    </Card>
  );
}
