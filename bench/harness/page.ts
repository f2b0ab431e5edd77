/**
 * docs/performance.md: a section for each bench, between two markers, that a standard run replaces; a run of some parts replaces
 * those of the section, and tells when it was. Nothing in it is written by hand.
 */

import { existsSync, readFileSync, writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { partsOf, type Report, tablesOf } from './report.ts'
import { formatMarkdown } from './table.ts'

const root = dirname(dirname(dirname(fileURLToPath(import.meta.url))))
const pageName = 'docs/performance.md'

const head = `# Performance

Written by the benches; each section names the command that replaces it. A ratio above 1 is in our favour, whatever the unit.
It is the median of the rounds' own ratios, since both sides of a round ran in turns, and beside it stand the least and the most of them.
A bar is what we asked of ourselves before we measured; NOT YET is one that could not be measured, and says why.
`

/** Replaces the section of the report's bench, or only the parts that the report has; returns the page's name. */
export function writePage(report: Report, isOfSomeParts: boolean): string {
  const path = join(root, pageName)
  writeFileSync(path, replaceSection(existsSync(path) ? readFileSync(path, 'utf8') : '', report, isOfSomeParts))
  return pageName
}

/** The page with what a report says. */
export function replaceSection(page: string, report: Report, isOfSomeParts: boolean): string {
  const sections = sectionsOf(page)
  const before = sections.get(report.bench)
  sections.set(report.bench, isOfSomeParts && before !== undefined ? mergeParts(before, report) : sectionOf(report))
  const body = [...sections].map(([name, text]) => `<!-- bench ${name} -->\n${text}\n<!-- end ${name} -->\n`)
  return [head, ...body].join('\n')
}

function sectionsOf(page: string): Map<string, string> {
  const pattern = /<!-- bench ([\w-]+) -->\n([\s\S]*?)\n<!-- end \1 -->/g
  return new Map([...page.matchAll(pattern)].map((match) => [match[1] as string, match[2] as string]))
}

function sectionOf(report: Report): string {
  const lines = [`## ${report.bench}`, '', '```', report.command, '```', '', `Run at ${report.startedAt}.`, '']
  for (const [name, value] of Object.entries({ ...report.machine, ...report.settings })) {
    lines.push(`- ${name}: ${value}`)
  }
  for (const part of partsOf(report)) lines.push('', partOf(report, part))
  return lines.join('\n')
}

const partHeading = /\n+(?=### )/

/** The parts of the report in place of their elders, new ones behind; settings that the report has are those of now. */
function mergeParts(section: string, report: Report): string {
  const [before = '', ...elders] = section.split(partHeading)
  const parts = new Map(elders.map((text) => [text.slice('### '.length).split('\n', 1)[0] as string, text]))
  for (const part of partsOf(report)) {
    const told = `Run at ${report.startedAt} by \`${report.command}\`, ${report.machine.kernel}, load ${report.machine.load}.`
    parts.set(part, partOf(report, part, told))
  }
  const lines = before.split('\n')
  for (const [name, value] of Object.entries(report.settings)) {
    const at = lines.findIndex((line) => line.startsWith(`- ${name}: `))
    lines.splice(at < 0 ? lines.length : at, 1, `- ${name}: ${value}`)
  }
  return [lines.join('\n'), ...parts.values()].join('\n\n')
}

function partOf(report: Report, part: string, told?: string): string {
  const lines = [`### ${part}`]
  if (told !== undefined) lines.push('', told)
  for (const { title, table } of tablesOf(report, part)) {
    if (title !== undefined) lines.push('', `**${title}**`)
    lines.push('', formatMarkdown(table))
  }
  for (const { title, path } of (report.charts ?? []).filter((chart) => chart.part === part)) {
    lines.push('', `![${title}](${path})`)
  }
  return lines.join('\n')
}
