// The condition that a payload has a text. White space does not count, because JSON libraries differ in it, and a job's page indents.
// Case does not count either, even where the database's locale knows it only for ASCII.
import { Sql, sql } from './sql';

const BLANKS = /[ \t\r\n]/g;
const MOST_PLAIN = 32;

const isBlank = (character: string): boolean => character.replace(BLANKS, '') === '';
const casesOf = (character: string): string[] => [...new Set([character, character.toLowerCase(), character.toUpperCase()])];
const hexOf = (text: string): string => Buffer.from(text).toString('hex');

const dense = (text: Sql): Sql => sql`replace(replace(replace(replace(${text}, ' ', ''), chr(10), ''), chr(13), ''), chr(9), '')`;

/** The ways in which a JSON library may write a character: plain, with a short escape, or as \uXXXX. */
function formsOf(character: string): string[] {
  const coded = (each: string): string => each.split('').map((unit) => `\\u${unit.charCodeAt(0).toString(16).padStart(4, '0')}`).join('');
  return [...new Set([character, character === '/' ? '\\/' : JSON.stringify(character).slice(1, -1), ...casesOf(character).map(coded)])];
}

/** A pattern for the text in any of these forms, for JSON from which the plain blanks are gone. */
function escapedAnyhow(text: string): string {
  const quoted = (form: string): string => form.replace(/[\\^$.*+?()[\]{}|]/g, '\\$&');
  return Array.from(text, (character) =>
    (isBlank(character) ? String.raw`(?:\\u00(?:20|09|0a|0d)|\\[tnr])?` : `(?:${formsOf(character).map(quoted).join('|')})`)).join('');
}

/** The condition that bytes have the characters in UTF-8, in any case and form, with any blanks between them. The pattern reads hex digits in pairs. */
function inBytes(bytes: Sql, characters: string[]): Sql {
  const each = characters.map((character) => `(?:${[...new Set([...casesOf(character), ...formsOf(character)])].map(hexOf).join('|')})`);
  return sql`encode(${bytes}, 'hex') ~ ${`^(?:..)*${each.join('(?:20|09|0a|0d)*')}`}`;
}

/** Spares most binary payloads the costly pattern, by the longest part of the text that encode() leaves as it is. */
function inBinary(wanted: string): Sql {
  const plain = wanted.split(/[^!-[\]-~]/).reduce((longest, part) => (part.length > longest.length ? part : longest));
  return sql`strpos(lower(${dense(sql`encode(payload_bytes, 'escape')`)} COLLATE "C"), ${plain.toLowerCase()}) > 0
      AND ${inBytes(sql`payload_bytes`, Array.from(wanted))}`;
}

/** For a text with a letter beyond ASCII, which lower() may not know. Only the payloads that have this letter meet the costly pattern. */
function inAnyLocale(wanted: string): Sql {
  const characters = Array.from(wanted);
  const letter = characters.find((character) => character > '\x7f' && casesOf(character).length > 1);
  if (letter === undefined) return sql``;
  const json = sql`convert_to(payload::text, 'UTF8')`;
  const has = (form: string): Sql => sql`position(decode(${hexOf(form)}, 'hex') IN ${json}) > 0`;
  return sql`\n    OR (${has(letter.toLowerCase())} OR ${has(letter.toUpperCase())}) AND ${inBytes(json, characters)}`;
}

/**
 * Spares most JSON payloads the costly tests: the text's plain characters must follow each other at any distance, unless one is escaped.
 * Left out are the wildcards of LIKE, and i and k, which are also the lower case of letters beyond ASCII.
 */
function mayBeInJson(wanted: string): Sql {
  const plain = wanted.replace(/[^!-~]|[%_\\ik]/gi, '').toLowerCase().slice(0, MOST_PLAIN);
  const json = /[a-z]/.test(plain) ? sql`lower(payload::text COLLATE "C")` : sql`payload::text COLLATE "C"`;
  return sql`(${json} LIKE ${`%${Array.from(plain).join('%')}%`} OR strpos(payload::text, chr(92) || 'u00') > 0)`;
}

export function containing(text: string): Sql {
  const exactly = sql`position(convert_to(${text}, 'UTF8') IN payload_bytes) > 0`;
  const wanted = text.replace(BLANKS, '');
  if (wanted === '') return sql`(strpos(payload::text, ${text}) > 0 OR ${exactly})`;
  const json = dense(sql`payload::text`);
  return sql`(${mayBeInJson(wanted)} AND (strpos(lower(${json}), lower(${wanted})) > 0
    OR strpos(payload::text, chr(92)) > 0 AND ${json} ~* ${escapedAnyhow(text)}${inAnyLocale(wanted)})
    OR ${exactly} OR ${inBinary(wanted)})`;
}
