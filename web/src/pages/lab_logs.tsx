// The picture of one partition's log on all replicas. Each box is a record.

import { count } from "../format";
import type { Lab, LabNode } from "../types";
import { useWidth } from "../width";
import { role } from "./lab_nodes";

const cell = 10;
const height = 56;
const top = 16;
const box = 22;
const colors = 5;

export function Logs({ lab }: { lab: Lab }) {
  const [ref, width] = useWidth();
  const cells = Math.max(Math.floor((width - 64) / cell), 1); // the rest is for the label of the end
  const from = Math.max(...lab.nodes.map((n) => end(n) - cells), 0);
  return (
    <>
      <div class="logs">
        <span />
        <div ref={ref} />
        {lab.nodes.flatMap((n) => [
          <p key={`name ${n.id}`}>
            <strong>Node {n.id}</strong> <span class="muted">{role(n, lab)}</span>
          </p>,
          <Log key={n.id} node={n} from={from} width={width} />,
        ])}
      </div>
      <p class="legend muted">
        <span>
          <i class="key record" /> committed
        </span>
        <span>
          <i class="key record open" /> not known to be committed
        </span>
        <span>
          <i class="key mark" /> high watermark
        </span>
        <span>Each leader epoch has its own colour.</span>
      </p>
    </>
  );
}

const end = (n: LabNode) => n.log.at(-1)?.to ?? 0;

function Log({ node: n, from, width }: { node: LabNode; from: number; width: number }) {
  const x = (offset: number) => (offset - from) * cell + 2;
  const mark = Math.min(n.highWatermark, end(n));
  const label = `Node ${n.id}: the log ends at ${end(n)}, the high watermark is ${mark}, the last epoch is ${n.log.at(-1)?.epoch ?? "none"}`;
  return (
    <svg width={width} height={height} role="img" aria-label={label} class={n.condition}>
      <rect class="track" x={0} y={top - 2} width={width} height={box + 4} rx={5} />
      {n.log
        .filter((r) => r.to > from)
        .map((r) => {
          const first = Math.max(r.from, from);
          return (
            <g key={r.epoch} class={`epoch${r.epoch % colors}`}>
              {Array.from({ length: r.to - first }, (_, i) => first + i).map((offset) => (
                <rect
                  key={offset}
                  class={offset < mark ? "record" : "record open"}
                  x={x(offset) + 1}
                  y={top + 0.5}
                  width={cell - 3}
                  height={box - 1}
                  rx={2}
                />
              ))}
              {(r.to - first > 5 || r.to === end(n)) && (
                <text x={x(first)} y={top - 6}>
                  epoch {r.epoch}
                </text>
              )}
            </g>
          );
        })}
      {mark >= from && (
        <g class="mark">
          <path d={`M${x(mark) - 0.5} ${top - 4}v${box + 10}`} />
          <text x={x(mark) + (x(mark) > 140 ? -6 : 6)} y={height - 4} text-anchor={x(mark) > 140 ? "end" : "start"}>
            high watermark {count(mark)}
          </text>
        </g>
      )}
      <text class="end" x={x(Math.max(end(n), from)) + 7} y={top + 15}>
        {end(n) < from && "← "}end {count(end(n))}
      </text>
    </svg>
  );
}
