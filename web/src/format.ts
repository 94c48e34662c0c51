// Numbers and times as text.

const numbers = new Intl.NumberFormat("en");

export const count = (n: number | null | undefined) => (n === null || n === undefined ? "–" : numbers.format(n));

export const many = (n: number, what: string) => `${count(n)} ${what}${n === 1 ? "" : "s"}`;

export function size(bytes: number): string {
  if (bytes < 0) return "–";
  if (bytes < 1000) return `${bytes} B`;
  let [n, unit] = [bytes / 1000, 0];
  for (; n >= 999.95; unit++) n /= 1000;
  return `${n.toFixed(1)} ${"kMGTPE"[unit]}B`;
}

export function duration(ms: number): string {
  if (ms < 1000) return `${Math.round(ms)} ms`;
  if (ms < 90e3) return `${(ms / 1000).toFixed(ms < 10e3 ? 1 : 0)} s`;
  if (ms < 90 * 60e3) return `${Math.round(ms / 60e3)} min`;
  return ms < 48 * 3600e3 ? `${Math.round(ms / 3600e3)} h` : `${Math.round(ms / 86400e3)} days`;
}

/** Returns a local time such as 2027-01-31 14:05:09.120. A producer may set any timestamp. */
export function moment(ms: number): string {
  const local = new Date(ms - new Date(ms).getTimezoneOffset() * 60e3);
  return ms < 0 || Number.isNaN(local.getTime()) ? "–" : local.toISOString().slice(0, -1).replace("T", " ");
}

/** Returns a time as the value of an input. */
export const localTime = (ms: number) => moment(ms).slice(0, 19).replace(" ", "T");

export const firstFew = (names: string[]) =>
  names.length > 4 ? `${names.slice(0, 3).join(", ")} and ${count(names.length - 3)} more` : names.join(", ");

export const sum = (values: number[]) => values.reduce((a, b) => a + b, 0);
