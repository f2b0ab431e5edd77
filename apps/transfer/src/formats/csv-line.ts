/** Writes CSV (RFC 4180) that is safe to open in a spreadsheet. */

/** Formats one record as a line that ends with CRLF. */
export function csvLine(fields: readonly string[]): string {
  return `${fields.map(csvField).join(',')}\r\n`
}

/**
 * Quotes a field if necessary. Fields with semicolons or tabs are quoted too, because spreadsheets may split on them.
 */
function csvField(field: string): string {
  return /[",;\t\r\n]/.test(field) ? `"${field.replaceAll('"', '""')}"` : field
}

/** Whether a spreadsheet would evaluate the cell. Plain numbers are harmless. */
export function isFormula(cell: string): boolean {
  return /^\s*[=+\-@＝＋－＠]|^[\t\r]/.test(cell) && !/^-\d+(\.\d+)?$/.test(cell)
}

/**
 * Prefixes a formula with an apostrophe, which makes a spreadsheet show it as text. A cell that already starts with an
 * apostrophe gets another, so that `unescapeCell` can restore it.
 */
export function escapeCell(cell: string): string {
  return isFormula(cell) || cell.startsWith("'") ? `'${cell}` : cell
}

export function unescapeCell(cell: string): string {
  return cell.startsWith("'") ? cell.slice(1) : cell
}

/**
 * Where the list separator is the semicolon, quotes in the middle of a line protect nothing. A cell then also begins after each
 * semicolon and line end of a text.
 */
const innerFormula = /[;\t\r\n][ "]*[=+\-@＝＋－＠]/
const innerStart = /(?<=[;\t\r\n])(?=[ "]*['=+\-@＝＋－＠])/g

export function hasInnerFormula(cell: string): boolean {
  return innerFormula.test(cell)
}

/** Puts an apostrophe wherever a formula could begin, and before a text that could be taken for no value. */
export function guardCell(text: string): string {
  const inner = text.replace(innerStart, "'")
  return /^(?:[\s'=+\-@＝＋－＠]|(?:null)?$)/.test(text) ? `'${inner}` : inner
}

export function unguardCell(cell: string): string {
  return unescapeCell(cell).replace(/(?<=[;\t\r\n])'/g, '')
}
