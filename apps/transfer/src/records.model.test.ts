/** Every line of a file with damaged quoting is imported or rejected, and no line of a rejected cell becomes a record. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { seedsFor } from '@orbitkv/base'
import fc from 'fast-check'
import { RecordReader } from './records.ts'

/** The ways in which programs write a cell that has quotes and further lines. Those lines look like the record `cell`. */
const sound = ['plain', '"quoted"', '""', '"a ""b"" c"', '"a\ncell,b"', '"a ""b""\ncell,c\n"', '"C:\\dir\\"']
const damaged = [
  '"a \\"b\\" c"',
  '"a \\"b\\" c\ncell,d\ncell,e"',
  '"a \\" b\ncell,c\n"',
  '"a \\",b\ncell,c"',
  '"a \\"b\\"\ncell,\\"c\\"\ncell,d"',
  '"a "b" c\ncell,d"',
  '"a "b"\ncell,c"',
  '"24" wide\ncell,b"',
  '"a 24" "b"\ncell,c"',
  '"a "5"\ncell,b"',
  '"a "b\ncell,c" d"',
  ' "a\ncell,b"',
  '"Hello" again',
]

async function read(text: string, blockBytes: number) {
  const bytes = Buffer.from(text, 'latin1')
  async function* blocks(): AsyncGenerator<Uint8Array> {
    for (let at = 0; at < bytes.length; at += blockBytes) yield bytes.subarray(at, at + blockBytes)
  }
  const mapping = { key: 'id', keyTemplate: undefined, separator: ':', value: 'text' }
  const options = { file: 'a.csv', format: 'csv', mapping, valueBytesMax: 1024, delimiter: ',', headerLine: 1 } as const
  const reader = await RecordReader.open(options, blocks)
  const found = { keys: [] as string[], rejected: [] as string[], importedLines: 0 }
  do {
    for (let step = reader.next(); step !== undefined; step = reader.next()) {
      if ('problem' in step) found.rejected.push(Buffer.from(step.raw).toString())
      else {
        found.keys.push(Buffer.from(step.entry.key).toString())
        found.importedLines += Buffer.from(step.entry.value).toString().split('\n').length
      }
    }
  } while (await reader.more())
  return { ...found, rejectedLines: found.rejected.length + (reader.position.joinedLines ?? 0) }
}

/** These rows fill the reader's sample, so that the others arrive block by block. */
const opening = 50
const fileOf = (cells: readonly string[]): string =>
  `id,text\n${[...Array(opening).fill('plain'), ...cells].map((cell, row) => `${row},${cell}\n`).join('')}`
const blockSizes = fc.integer({ min: 1, max: 60 })

test('a rejected row whose cells are complete leaves the rows before a later inch mark alone', async () => {
  const complete = ['"Monitor 24" black"', '"Hello" again', 'caf\xe9 24"', 'caf\xe9 "au"lait', '"Acme",24" black']
  for (const first of complete) {
    for (const last of [...complete, 'Monitor 27"']) {
      const { keys, rejectedLines } = await read(fileOf([first, 'plain', last]), 7)
      assert.deepEqual([keys[opening], rejectedLines], [`${opening + 1}`, complete.includes(last) ? 2 : 1], first)
    }
  }
})

test('a damaged cell that has ended leaves the rows before a later quote alone', async () => {
  const ended = [
    '"a \\"b\\" c\ncell,d"',
    '"a \\"b\\" c\ncell,5"',
    '"a "b" c\ncell,d"',
    '"24" wide\ncell,"b" c\ncell,d"',
  ]
  for (const first of ended) {
    for (const last of [...ended, '"a "b" c"', 'Monitor 27"', 'say "hi"']) {
      const { keys } = await read(fileOf([first, 'plain', last, 'plain']), 7)
      const rows = last.startsWith('"') ? [1, 3] : [1, 2, 3]
      assert.deepEqual(
        keys.slice(opening),
        rows.map((row) => `${opening + row}`),
        `${first} and ${last}`,
      )
    }
  }
})

test('a damaged cell goes on after a line that ends with a quotation or an inch mark', async () => {
  for (const start of ['"a "b" c', '"a "b c', '"24" wide']) {
    for (const middle of ['cell,say "hi"', 'cell,24"', 'cell,a "b" 24"']) {
      for (const end of ['cell,d"', 'cell,5"']) {
        const { keys } = await read(fileOf([[start, middle, middle, end].join('\n'), 'plain']), 7)
        assert.deepEqual(keys.slice(opening), [`${opening + 1}`], `${start}, ${middle} and ${end}`)
      }
    }
  }
})

test('one misquoted cell in a long list leaves the rows before a distant quote alone', async () => {
  for (const misquoted of ['"Best"seller mug', '"12" pizza', '"Best "seller mug', '"a "b" c', ' "mug']) {
    for (const later of ['Pipe 3"', 'say "hi"']) {
      const cells = Array.from({ length: 100 }, (_, row) => (row === 0 ? misquoted : row % 20 === 0 ? later : 'plain'))
      const { keys, rejectedLines } = await read(fileOf(cells), 60)
      assert.deepEqual([keys.length - opening, rejectedLines], [99, 1], `${misquoted} and ${later}`)
    }
  }
  assert.equal((await read(fileOf(['"Best"seller mug', 'Pipe 3"', 'mug"']), 7)).rejectedLines, 1)
})

test('a damaged cell whose quotes have paired up ends before the next misquoted row', async () => {
  const { keys } = await read(fileOf(['"a "b\ncell,c" d"', 'plain', '"a "b" c"', '24"']), 7)
  assert.deepEqual(keys.slice(opening), [`${opening + 1}`, `${opening + 3}`])
})

test('a long damaged cell is one record, although some of its lines fit the header', async () => {
  const prose = 'cell,a\ncell,b\nno comma\n\n'.repeat(30)
  for (const start of ['"a "b" c', '"<a href="x">', '"a ("b', '"a \\"b\\" c']) {
    const { keys, rejected } = await read(fileOf([`${start}\n${prose}cell,2026"`, 'plain']), 60)
    assert.deepEqual([keys.slice(opening), rejected.length], [[`${opening + 1}`], 1], start)
  }
})

test('a damaged cell that holds a long table is one record', async () => {
  const table = 'cell,a\n'.repeat(30)
  const cells = [
    `"a "b" c\n${table}cell,end"`,
    `"a "b" c\n${table}he said "d" then\n${table}cell,end"`,
    `"<a href="x">\n${table}no comma\n${table}"`,
    `"a \\"b\\" c\n${table}cell,\\"d\\"\n${table}cell,2026"`,
  ]
  for (const cell of cells) {
    for (const blockBytes of [7, 60, 65_536]) {
      const { keys, rejected } = await read(fileOf([cell, 'plain', 'Pipe 3"']), blockBytes)
      assert.deepEqual([keys.slice(opening), rejected.length], [[`${opening + 1}`, `${opening + 2}`], 1], cell)
    }
  }
})

for (const seed of seedsFor('damaged quoting', { kept: [], fresh: 1 })) {
  test(`a damaged cell rejects its own row and no other, seed ${seed}`, async () => {
    const rows = fc.array(fc.constantFrom(...sound, ...damaged), { maxLength: 8 })
    const property = fc.asyncProperty(rows, blockSizes, async (cells, blockBytes) => {
      const text = fileOf(cells)
      const { keys, importedLines, rejectedLines } = await read(text, blockBytes)
      const wanted = cells.flatMap((cell, row) => (sound.includes(cell) ? [String(opening + row)] : []))
      assert.equal(importedLines + rejectedLines, text.split('\n').length - 2)
      assert.ok(!keys.includes('cell'), text)
      // Among several damaged rows, the quotes of one may seem to close those of another.
      if (cells.length - wanted.length <= 1) assert.deepEqual(keys.slice(opening), wanted)
    })
    await fc.assert(property, { seed, numRuns: 1000 })
  })

  test(`with any quotes, every line is counted once, whatever the size of the blocks, seed ${seed}`, async () => {
    const cell = fc.string({ unit: fc.constantFrom('"', '"', '\\', ',', ' ', 'a', '\nb,'), maxLength: 8 })
    const property = fc.asyncProperty(fc.array(cell, { maxLength: 6 }), blockSizes, async (cells, blockBytes) => {
      const text = fileOf(cells)
      const found = await read(text, blockBytes)
      assert.equal(found.importedLines + found.rejectedLines, text.split('\n').length - 2)
      assert.deepEqual(found, await read(text, text.length))
    })
    await fc.assert(property, { seed, numRuns: 1000 })
  })
}
