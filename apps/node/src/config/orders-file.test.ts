/** The file of `orbit serve --orders`. */

import assert from 'node:assert/strict'
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { test } from 'node:test'
import { checkOrdersFile, readOrdersFile } from './orders-file.ts'

test('the example is valid', () => {
  const { instruments } = readOrdersFile(join(import.meta.dirname, '../../../../examples/orders/orders.toml'))
  assert.equal(instruments['BTC-USD']?.openOrdersMax, 1000)
})

test('errors name their cause', (t) => {
  const folder = mkdtempSync(join(tmpdir(), 'orbit-orders-'))
  t.after(() => rmSync(folder, { recursive: true }))
  const valid = '[instruments.X]\ntick = "1"\nlot = "1"\n'
  const files: [string, RegExp][] = [
    [`${valid}price_maxx = "5"`, /must be spelled price_max/],
    [`${valid}[archive]\ninterval = "1s"`, /either clickhouse or parquet/],
    [`${valid}open_orders_max =`, /orders.toml:4/],
    [`${valid}[archive]\nclickhouse = "127.0.0.1:1"`, /must start with http/],
    [`${valid}[archive]\nclickhouse = "http://127.0.0.1:1"\nhold = "long"`, /archive.hold/],
    [valid.replace('X', 'BRK.B'), /needs quotes: \[instruments\."BRK\.B"\]/],
    [`receipts_kept = 90\n${valid}`, /receipts_kept must be a duration/],
    ['', /at least one instrument/],
  ]
  for (const [text, message] of files) {
    writeFileSync(join(folder, 'orders.toml'), text)
    assert.throws(() => readOrdersFile(join(folder, 'orders.toml')), { code: 'orders.bad_config', message })
    assert.match(String(checkOrdersFile(join(folder, 'orders.toml'))), message)
  }
  const path = join(folder, 'one-invalid.toml')
  writeFileSync(path, `${valid}[instruments.Y]\ntick = "1"\nlot = "1"\nprice_max = 5`)
  assert.deepEqual(Object.keys(readOrdersFile(path).instruments), ['X', 'Y'])
  assert.match(String(checkOrdersFile(path)), /^\S+: "Y": price_max must be a decimal in quotes/)
})
