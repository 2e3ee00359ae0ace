// Statements whose values travel as parameters. Only the text that is shown to the user has them as literals.
import { escapeIdentifier, escapeLiteral } from 'pg';

/** In a statement that is shown, an array holds only ids, which need no quotes. */
type Value = string | number | null | string[];

const SHOWN_IDS = 200;
const SHOWN_CHARACTERS = 2000;

export class Sql {
  constructor(readonly parts: (string | { value: Value })[]) {}

  query(): { text: string; values: Value[] } {
    const values: Value[] = [];
    const text = this.parts.map((part) => (typeof part === 'string' ? part : `$${values.push(part.value)}`)).join('');
    return { text, values };
  }

  shown(): string {
    return `${this.parts.map((part) => (typeof part === 'string' ? part : literal(part.value))).join('')};`;
  }
}

function literal(value: Value): string {
  if (value === null) return 'NULL';
  if (typeof value === 'number') return String(value);
  if (Array.isArray(value)) return value.length > SHOWN_IDS ? `/* ${value.length} ids */` : `'{${value.join(',')}}'`;
  return value.length > SHOWN_CHARACTERS ? `/* ${Buffer.byteLength(value)} bytes */` : escapeLiteral(value).trimStart();
}

export function sql(texts: TemplateStringsArray, ...values: (Value | Sql)[]): Sql {
  return new Sql(texts.flatMap((text, i) => {
    const value = values[i];
    if (i === values.length) return [text];
    return value instanceof Sql ? [text, ...value.parts] : [text, { value: value ?? null }];
  }));
}

export const joined = (list: Sql[], separator: string): Sql => new Sql(list.flatMap((each, i) => (i > 0 ? [separator, ...each.parts] : each.parts)));

export const paged = (rows: number, skip = '0'): Sql => sql`LIMIT ${rows} OFFSET ${skip}`;

/** The usual schemas go without quotes, which keeps the shown SQL plain. */
export const schemaName = (name: string): Sql => new Sql([['qlog', 'public'].includes(name) ? name : escapeIdentifier(name)]);
