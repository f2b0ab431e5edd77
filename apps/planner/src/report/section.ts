/** A report section: a title and a table of strings, which can be rendered for a terminal or as Markdown. */

export interface Section {
  readonly title: string
  readonly head?: readonly string[]
  readonly rows: readonly (readonly string[])[]
  /** Indexes of the right-aligned columns. */
  readonly right?: readonly number[]
  /** Sentences below the table. */
  readonly notes?: readonly string[]
}

/** Renders sections as a Markdown page with a title. */
export function markdownOf(title: string, sections: readonly Section[]): string {
  const blocks = sections.flatMap((section) => [
    `## ${plain(section.title)}`,
    ...tableOf({ ...section, rows: section.rows.map((row) => row.map(plain)) }),
    ...notesOf({ ...section, notes: section.notes?.map(plain) ?? [] }),
  ])
  return `${[`# ${plain(title)}`, ...blocks].join('\n\n')}\n`
}

/**
 * Escapes text so that Markdown cannot read it as HTML, a link or emphasis. Underscores inside words need no escape.
 */
function plain(text: string): string {
  return text
    .replace(/[\\`*[\]~]|(?<![a-z\d])_|_(?![a-z\d])/gi, '\\$&')
    .replaceAll('&', '&amp;')
    .replaceAll('<', '&lt;')
    .replaceAll('>', '&gt;')
}

export function tableOf({ head, rows, right = [] }: Section): string[] {
  const [first] = rows
  if (first === undefined) return []
  const columns = Math.max(...rows.map((row) => row.length))
  const titles = head ?? first.map(() => '')
  const line = (cells: readonly string[]) =>
    `| ${Array.from({ length: columns }, (_, i) => (cells[i] ?? '').replaceAll('|', '\\|')).join(' | ')} |`
  const rule = Array.from({ length: columns }, (_, i) => (right.includes(i) ? '--:' : '---'))
  return [[line(titles), `|${rule.join('|')}|`, ...rows.map(line)].join('\n')]
}

function notesOf({ notes = [] }: Section): string[] {
  return notes.length === 0 ? [] : [notes.map((note) => `- ${note}`).join('\n')]
}
