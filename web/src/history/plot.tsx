// One chart, with its gaps, its marks and its legend.

import { useEffect, useRef, useState } from "preact/hooks";
import uPlot from "uplot";
import { many } from "../format";
import { Card } from "../ui";
import { useWidth } from "../width";
import { type Change, isHarmful, sentenceOf, timeOf } from "./changes";
import type { History } from "./data";

export interface Line {
  name: string;
  address?: string;
  points: number[];
  complete: number;
  color: number;
  dashed?: boolean;
}

export interface Unit {
  format: (value: number) => string;
  /** The distances that the axis may use. */
  steps?: number[];
}

// In pixels. The marks stand above the plot, in cells that a finger can hit.
const [height, left, right, cell] = [170, 58, 22, 24];
const shortest = 2 * 60e3;

const style = (name: string) => () => getComputedStyle(document.documentElement).getPropertyValue(name);
const colorOf = (line: Line) => `--series${line.color % 8}`;

export const clock = (ms: number) => new Date(ms).toLocaleTimeString("en-GB");

/** A point stands at the end of its time, so that an effect is never drawn before its cause. */
const endOf = (h: History, point: number) => Math.min(h.from + (point + 1) * h.step, h.until);

/** Leaves out most of the time of which no broker knows anything. The end has space for new marks. */
function rangeOf(h: History): [number, number] {
  const known = h.until - Math.min(h.until, ...h.brokers.flatMap((b) => b.began ?? []));
  return [Math.max(h.from, h.until - Math.max(known * 1.1, shortest)), h.until + 10e3];
}

/** Returns the times in which a broker's values are missing, or all values. */
function gapsOf(h: History, lines: Line[]): [number, number][] {
  const gaps: [number, number][] = [];
  for (let i = 0; i < h.points; i++) {
    if (lines.every((l) => i >= l.complete) && lines.some((l) => l.points[i] !== -1)) continue;
    const last = gaps.at(-1);
    if (last?.[1] === endOf(h, i - 1)) last[1] = endOf(h, i);
    else gaps.push([endOf(h, i - 1), endOf(h, i)]);
  }
  return gaps;
}

/** Returns the points without a neighbor, which a line can't show. */
function lonely(plot: uPlot, series: number): number[] {
  const values = Array.from(plot.data[series] ?? []);
  const known = (i: number) => typeof values[i] === "number";
  return values.flatMap((_, i) => (known(i) && !known(i - 1) && !known(i + 1) ? [i] : []));
}

function draw(into: HTMLElement, width: number, h: History, lines: Line[], unit: Unit, onCursor: (point?: number) => void) {
  const axis = { stroke: style("--muted"), font: `12px ${style("--sans")()}`, ticks: { show: false } };
  const minutes = [1, 2, 5, 10, 15, 30, 60, 120, 180].map((n) => n * 60e3);
  const options: uPlot.Options = {
    width,
    height,
    ms: 1,
    legend: { show: false },
    cursor: { y: false, drag: { x: false }, points: { show: false }, sync: { key: "history" } },
    hooks: { setCursor: [(plot) => onCursor(plot.cursor.idx ?? undefined)] },
    padding: [cell, right, 0, 0],
    scales: { x: { range: rangeOf(h) }, y: { range: (_, __, max) => [0, Math.max((max ?? 0) * 1.1, 4)] } },
    axes: [
      { ...axis, space: 60, size: 24, incrs: minutes, grid: { show: false }, values: (_, times) => times.map((t) => clock(t).slice(0, 5)) },
      {
        ...axis,
        ...(unit.steps && { incrs: unit.steps }),
        size: left,
        space: 26,
        grid: { stroke: style("--line"), width: 1 },
        values: (_, values) => values.map(unit.format),
      },
    ],
    series: [
      {},
      ...lines.map((l) => ({
        stroke: style(colorOf(l)),
        width: 1.75,
        dash: l.dashed ? [5, 4] : [],
        points: { show: false, filter: lonely, fill: style(colorOf(l)) },
      })),
    ],
  };
  const times = Array.from({ length: h.points }, (_, i) => endOf(h, i));
  return new uPlot(options, [times, ...lines.map((l) => l.points.map((v) => (v < 0 ? null : v)))], into);
}

export function Plot({ title, history: h, lines, unit }: { title: string; history: History; lines: Line[]; unit: Unit }) {
  const [ref, width] = useWidth();
  const canvas = useRef<HTMLDivElement>(null);
  const [cursor, setCursor] = useState<number>();
  const [chosen, choose] = useState<string>();
  const only = lines.find((l) => l.name === chosen);
  const shown = only ? [only] : lines;
  useEffect(() => {
    if (!canvas.current || width === 0) return;
    const plot = draw(canvas.current, width, h, shown, unit, setCursor);
    const scheme = matchMedia("(prefers-color-scheme: dark)");
    scheme.onchange = () => plot.redraw();
    return () => {
      scheme.onchange = null;
      plot.destroy();
    };
  }, [h.brokers, width, chosen]); // each reading brings a new list of brokers
  const [from, until] = rangeOf(h);
  const x = (ms: number) => left + Math.min(Math.max((ms - from) / (until - from), 0), 1) * Math.max(width - left - right, 0);
  const point = cursor ?? h.points - 1;
  return (
    <Card title={title} aside={<span class="label">at {clock(endOf(h, point))}</span>}>
      <div class="plot" ref={ref}>
        {gapsOf(h, shown).map(([start, end]) => (
          <span key={start} class="gap" style={{ left: `${x(start)}px`, width: `${x(end) - x(start)}px` }} />
        ))}
        <div ref={canvas} role="img" aria-label={`The ${title.toLowerCase()}, since ${clock(from)}`} />
        {shown.every((l) => l.points.every((v) => v < 0)) && <p class="muted">No values yet</p>}
        <Marks changes={h.events.filter((c) => timeOf(c) >= from)} x={x} />
      </div>
      <div class="legend">
        {lines.map((l) => {
          const value = l.points[point] ?? -1;
          return (
            <span key={l.name}>
              <button
                type="button"
                class={`swatch ${l.dashed ? "dashed" : ""}`}
                style={{ color: `var(${shown.includes(l) ? colorOf(l) : "--line"})` }}
                title={`Show only ${l.name}`}
                aria-pressed={l === only}
                onClick={() => choose(l === only ? undefined : l.name)}
              />
              <bdi>{l.address ? <a href={l.address}>{l.name}</a> : l.name}</bdi>
              <strong>{value < 0 ? "–" : unit.format(value)}</strong>
            </span>
          );
        })}
      </div>
      <Peak history={h} lines={shown} unit={unit} />
    </Card>
  );
}

function Peak({ history, lines, unit }: { history: History; lines: Line[]; unit: Unit }) {
  const peak = Math.max(...lines.map((l) => Math.max(...l.points)));
  const line = lines.find((l) => l.points.includes(peak));
  if (!line || peak <= 0) return null;
  const at = endOf(history, line.points.indexOf(peak));
  return (
    <p class="peak muted">
      Highest: {unit.format(peak)} at {clock(at)}. <a href={`changes?before=${at}`}>What changed before?</a>
    </p>
  );
}

/** Changes that are too close for marks of their own share one, at the first of them. */
function Marks({ changes, x }: { changes: Change[]; x: (ms: number) => number }) {
  const marks: { at: number; changes: Change[] }[] = [];
  for (const c of changes) {
    const last = marks.at(-1);
    if (last && x(timeOf(c)) - x(last.at) < cell) last.changes.push(c);
    else marks.push({ at: timeOf(c), changes: [c] });
  }
  return (
    <>
      {marks.map(({ at, changes }) => {
        const texts = changes.slice(-5).map((c) => `${clock(timeOf(c))} ${sentenceOf(c)}`);
        if (changes.length > texts.length) texts.unshift(`${many(changes.length - texts.length, "change")}, and then:`);
        return (
          <a
            key={at}
            class={`change-mark ${changes.some(isHarmful) ? "bad" : "plain"}`}
            style={{ left: `${x(at) - cell / 2}px` }}
            href={`changes?from=${at}&to=${Math.max(...changes.map(timeOf))}`}
            title={texts.join("\n")}
            tabIndex={-1} // the keyboard has the link below the chart
          >
            <span>{changes.length > 9 ? "9+" : changes.length}</span>
          </a>
        );
      })}
    </>
  );
}
