import { useEffect, useRef, useState } from "preact/hooks";
import uPlot from "uplot";

export type Sample = [ms: number, value: number];

const mostSamples = 300;

/** Collects a value for as long as the page is open. */
export function useSamples(at: number, value: number | null): Sample[] {
  const [samples, setSamples] = useState<Sample[]>([]);
  useEffect(() => {
    if (value !== null) setSamples((old) => [...old.slice(1 - mostSamples), [at, value]]);
  }, [at, value]);
  return samples;
}

/** Follows the width of an element. */
export function useWidth() {
  const ref = useRef<HTMLDivElement>(null);
  const [width, setWidth] = useState(0);
  useEffect(() => {
    const observer = new ResizeObserver(([entry]) => setWidth(Math.floor(entry?.contentRect.width ?? 0)));
    if (ref.current) observer.observe(ref.current);
    return () => observer.disconnect();
  }, []);
  return [ref, width] as const;
}

const compact = new Intl.NumberFormat("en", { notation: "compact" });
const color = (name: string) => () => getComputedStyle(document.documentElement).getPropertyValue(name);

export function Chart({ label, samples }: { label: string; samples: Sample[] }) {
  const [ref, width] = useWidth();
  const plot = useRef<uPlot | null>(null);
  useEffect(() => {
    if (!ref.current) return;
    const axis = { stroke: color("--muted"), font: `12px ${color("--sans")()}`, ticks: { show: false } };
    const chart = new uPlot(
      {
        width: 0,
        height: 0,
        ms: 1,
        legend: { show: false },
        cursor: { show: false },
        padding: [10, 28, 0, 0],
        scales: {
          x: { range: (_, min, max) => [Math.min(min, max - 60e3), max] },
          y: { range: (_, __, max) => [0, Math.max(max * 1.15, 4)] },
        },
        axes: [
          {
            ...axis,
            space: 110,
            size: 30,
            grid: { show: false },
            values: (_, times) => times.map((t) => new Date(t).toLocaleTimeString("en-GB")),
          },
          { ...axis, size: 46, grid: { stroke: color("--line"), width: 1 }, values: (_, values) => values.map(compact.format) },
        ],
        series: [{}, { stroke: color("--accent"), fill: color("--accent-soft"), width: 2, points: { show: false } }],
      },
      [[], []],
      ref.current,
    );
    plot.current = chart;
    return () => chart.destroy();
  }, [ref]);
  useEffect(() => {
    plot.current?.setSize({ width, height: 180 });
    plot.current?.setData([samples.map((s) => s[0]), samples.map((s) => s[1])]);
  }, [samples, width]);
  return (
    <div class="chart" ref={ref} role="img" aria-label={label}>
      {samples.length < 2 && <p class="muted">Measuring …</p>}
    </div>
  );
}
