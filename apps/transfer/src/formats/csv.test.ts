/** Each dialect reads back what its writers write, with the right lines. Without a flag, it does so or stops. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { MiB, seedsFor } from '@orbitkv/base'
import fc from 'fast-check'
import { CsvParser, type Dialect } from './csv.ts'
import { csvLine } from './csv-line.ts'
import { parseAll } from './parser-suite.ts'
import { isProblem, recordBytesMax, Window } from './window.ts'

const copyEscapes: Record<string, string> = { '\\': '\\\\', '\t': '\\t', '\n': '\\n', '\r': '\\r' }
const writers: Record<string, { dialect: Dialect; line(cells: readonly string[]): string }> = {
  'RFC 4180': { dialect: { delimiter: ',' }, line: csvLine },
  "a spreadsheet's TSV": {
    dialect: { delimiter: '\t', quoting: 'cells' },
    line: (cells) =>
      `${cells.map((cell) => (/["\t\r\n]/.test(cell) ? `"${cell.replaceAll('"', '""')}"` : cell)).join('\t')}\r\n`,
  },
  "PostgreSQL's text": {
    dialect: { delimiter: '\t', quoting: 'none', hasEscapes: true },
    line: (cells) => `${cells.map((cell) => cell.replace(/[\\\t\r\n]/g, (char) => copyEscapes[char])).join('\t')}\n`,
  },
  "MySQL's quoted cells": {
    dialect: { delimiter: ',', hasEscapes: true },
    line: (cells) => `${cells.map((cell) => `"${cell.replace(/["\\]/g, '\\$&')}"`).join()}\n`,
  },
  "MySQL's bare cells": {
    dialect: { delimiter: ',', hasEscapes: true },
    line: (cells) => `${cells.map((cell) => cell.replace(/["\\,\r\n]/g, '\\$&')).join()}\n`,
  },
}

const cell = fc.string({ unit: fc.constantFrom('"', '\\', ',', '\t', '\n', '\r\n', 'n', 'é', ' '), maxLength: 5 })
const tables = fc.array(fc.tuple(cell, cell), { maxLength: 5 })
const blockSizes = fc.integer({ min: 1, max: 30 })

for (const seed of seedsFor('csv dialects', { kept: [1], fresh: 1 })) {
  for (const [name, { dialect, line }] of Object.entries(writers)) {
    test(`${name} is read back, whatever the size of the blocks, seed ${seed}`, async () => {
      const property = fc.asyncProperty(tables, blockSizes, async (rows, blockBytes) => {
        const lines = rows.map(line)
        const found = await parseAll(new CsvParser(dialect, 1), Buffer.from(lines.join('')), blockBytes)
        const wanted = rows.map((record, index) => [record, lines.slice(0, index).join('').split('\n').length])
        assert.deepEqual(
          found.map((one) => (isProblem(one) ? one.problem : [one.record, one.line])),
          wanted,
        )
      })
      await fc.assert(property, { seed, numRuns: 200 })
    })
  }

  test(`without a flag, the TSV of PostgreSQL is read as it was meant, or stops, seed ${seed}`, async () => {
    const property = fc.asyncProperty(tables, blockSizes, async (rows, blockBytes) => {
      // These are also the way in which a spreadsheet writes a cell that has quotes or a tab.
      fc.pre(rows.flat().every((text) => !/^".*""/s.test(text)))
      const bytes = Buffer.from(rows.map(writers["PostgreSQL's text"].line).join(''))
      const found = await parseAll(new CsvParser({ delimiter: '\t' }, 1), bytes, blockBytes)
      if (!found.some(isProblem))
        assert.deepEqual(
          found.map((one) => 'record' in one && one.record),
          rows,
        )
    })
    await fc.assert(property, { seed, numRuns: 500 })
  })
}

test('no line of a damaged cell becomes a record of an import that succeeds', async () => {
  for (const start of ['"a \\"b\\" c', '"she wrote \\"', '"a "b" c', '"24" wide', ' "a', '"a "5"']) {
    for (const before of ['plain', '"quoted"', 'Pipe 3"']) {
      const bytes = Buffer.from(`1,${before}\n2,${start}\ncell,b\ncell,c"\n3,plain\n`)
      const last = (await parseAll(new CsvParser({ delimiter: ',' }, 1), bytes, 7)).at(-1)!
      assert.ok(isProblem(last) && last.isFatal, `${before} and ${start}`)
    }
  }
})

test('an unclosed quote is refused after the stated size, however long the file is', async () => {
  let bytesRead = 0
  async function* endless() {
    yield Buffer.from('1,"')
    for (const block = Buffer.alloc(MiB, 'text\n'); ; bytesRead += MiB) yield block
  }
  const window = await Window.open(endless())
  const parser = new CsvParser({ delimiter: ',' }, 1)
  let parsed = parser.next(window)
  for (; parsed === undefined; parsed = parser.next(window)) await window.more()
  assert.ok(isProblem(parsed) && parsed.isFatal)
  assert.match(parsed.problem, /larger than 32\.0 MiB/)
  assert.ok(bytesRead <= recordBytesMax + MiB)
})
