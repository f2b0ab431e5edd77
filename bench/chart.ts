/** Writes the chart of a benchmark's `--json` report, which it reads from standard input. */

import { writeFileSync } from 'node:fs'
import { text } from 'node:stream/consumers'
import { drawChart } from './harness/chart.ts'
import type { Report } from './harness/report.ts'

const usage = `usage: npm run -s bench -- NAME --json | npm run -s chart -- FILE.svg TITLE [PATTERN]

PATTERN is a regular expression. Only the comparisons whose name matches it are drawn.`

function parseReport(json: string): Report {
  try {
    const report: Report = JSON.parse(json)
    if (report.reportVersion === 1) return report
  } catch {
    // The error below says more than the parser's.
  }
  throw new Error('standard input is not the --json report of a benchmark')
}

try {
  const [file, title, pattern = '', ...rest] = process.argv.slice(2)
  if (title === undefined || rest.length > 0) throw new Error('expected a file, a title and at most one pattern')
  const selected = new RegExp(pattern)
  const report = parseReport(await text(process.stdin))
  const comparisons = report.comparisons.filter(({ name }) => selected.test(name))
  writeFileSync(file, drawChart(title, { ...report, comparisons }))
} catch (error) {
  console.error(`error: ${(error as Error).message}\n\n${usage}`)
  process.exitCode = 2
}
