// Numbers, sizes, durations and payloads as text.

type Figure = number | null | undefined;

const NOTHING = '–';
const whole = new Intl.NumberFormat('en', { maximumFractionDigits: 0 });
const brief = new Intl.NumberFormat('en', { maximumSignificantDigits: 3, notation: 'compact' });
const small = new Intl.NumberFormat('en', { maximumSignificantDigits: 2 });

export const count = (n: Figure): string => (n == null ? NOTHING : whole.format(n));
export const short = (n: Figure): string => (n == null ? NOTHING : (n < 100 ? small : brief).format(n));
export const percent = (share: Figure): string => (share == null ? NOTHING : `${short(100 * share)}%`);
export const plural = (n: number, noun: string): string => `${count(n)} ${noun}${n === 1 ? '' : 's'}`;
export const partOf = (shown: number, total: number, noun: string): string => `${shown < total ? `${count(shown)} of ` : ''}${plural(total, noun)}`;

function scaled(n: Figure, units: [string, number][]): string {
  if (n == null) return NOTHING;
  const [unit, size] = units.filter(([, each], i) => i === 0 || n >= each).at(-1) ?? ['', 1];
  return n === 0 ? '0' : `${(n / size < 10 ? small : whole).format(n / size)} ${unit}`;
}

export const bytes = (n: Figure): string => scaled(n, ['B', 'kB', 'MB', 'GB', 'TB'].map((unit, i) => [unit, 1024 ** i]));
export const duration = (seconds: Figure): string => scaled(seconds, [['ms', 0.001], ['s', 1], ['min', 60], ['h', 3600], ['d', 86400]]);

/** The value of an option in the largest unit that fits, or nothing. qlog prints every duration in seconds, and every size in bytes. */
export function readable(name: string, stored: string | number | boolean | null | undefined): string {
  const value = String(stored ?? '');
  const [digits, units] = name.endsWith('_bytes')
    ? [value, { TB: 1024 ** 4, GB: 1024 ** 3, MB: 1024 ** 2, kB: 1024 }] : [value.match(/^(\d+) s$/)?.[1], { d: 86400, h: 3600, min: 60 }];
  const n = Number(digits);
  const [unit, size] = Object.entries(units).find(([, each]) => n > 0 && n % each === 0) ?? [];
  return size ? `${n / size} ${unit}` : value;
}

export function relative(time: string, now: number): string {
  const seconds = Math.round((Date.parse(time) - now) / 1000);
  return Math.abs(seconds) <= 1 ? 'now' : seconds < 0 ? `${duration(-seconds)} ago` : `in ${duration(seconds)}`;
}

/** In the browser's time zone, as 2026-03-01 14:05:00. */
export const local = (time: string | number): string => new Date(time).toLocaleString('sv');

/** Indents JSON without parsing it, which would round large numbers and drop repeated keys. The text may be cut off. */
export function indented(json: string): string {
  let depth = 0;
  const line = (): string => `\n${'  '.repeat(Math.min(Math.max(depth, 0), 40))}`;
  return json.replace(/"(?:\\[^]|[^"\\])*"?|\[\s*\]|\{\s*\}|[[\]{},:]|\s+/g, (token) => {
    if (token === '{' || token === '[') depth++;
    if (token === '}' || token === ']') depth--;
    switch (token) {
      case '{': case '[': case ',': return token + line();
      case '}': case ']': return line() + token;
      case ':': return ': ';
      default: return token.trim() === '' ? '' : token;
    }
  });
}

/** Sixteen bytes in each line, with their offset and their printable characters. */
export function hexDump(hex: string): string {
  return (hex.match(/.{1,32}/g) ?? []).map((row, i) => {
    const pairs = row.match(/../g) ?? [];
    const text = pairs.map((pair) => String.fromCharCode(parseInt(pair, 16))).join('').replace(/[^ -~]/g, '.');
    return `${(16 * i).toString(16).padStart(6, '0')}  ${pairs.join(' ').padEnd(47)}  ${text}`;
  }).join('\n');
}
