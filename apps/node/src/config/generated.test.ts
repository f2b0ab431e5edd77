/** The output of `orbit config show` as a configuration file. */

import assert from 'node:assert/strict'
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { after, test } from 'node:test'
import type { ConfigKey } from './key.ts'
import { configKeys } from './keys.ts'
import { type Configuration, loadConfig, unsetMark } from './load.ts'
import { storeOptions } from './store-options.ts'
import { configToml } from './to-toml.ts'

const folder = mkdtempSync(join(tmpdir(), 'orbit-generated-'))
after(() => rmSync(folder, { recursive: true }))

function load(text: string): Configuration {
  writeFileSync(join(folder, 'orbit.toml'), text)
  return loadConfig({ env: {}, folder, args: { text: () => undefined, overrides: () => [] } })
}

/** All that a server can learn from a configuration, apart from line numbers. */
function effectOf({ values, faults, notes }: Configuration): string {
  const settings = [...values].map(([path, { value, origin }]) => [path, value, origin.kind])
  return JSON.stringify([
    settings,
    faults.map(({ key, fault }) => [key, fault]),
    notes.map(({ key, note }) => [key, note]),
  ])
}

function otherValue({ setting }: ConfigKey): unknown {
  const numbers = [Number(setting.default) + 1, setting.min, setting.max].map((number) =>
    setting.kind === 'duration' ? `${number}ms` : number,
  )
  const texts = ['other', '127.0.0.1', '127.0.0.1:1', 'http://127.0.0.1:1', '1%', '2%', 'KEA', 'Universal']
  return [...(setting.choices ?? []), !setting.default, ...numbers, ...texts].find((raw) => {
    const parsed = setting.parse(raw)
    return 'value' in parsed && parsed.value !== setting.default
  })
}

const generated = configToml(load(''))

test('the generated file has no effect, and with one edited line that of this line alone', () => {
  assert.equal(effectOf(load(generated)), effectOf(load('')))
  assert.equal(configToml(load(generated)), generated)
  for (const key of configKeys.filter(({ later }) => later === undefined)) {
    const value = JSON.stringify(otherValue(key))
    if (value === undefined) {
      assert.equal(key.setting.choices?.length, 1, `${key.path} has no other value`)
      continue
    }
    const [, section, name] = /^(.*)\.(\w+)$/.exec(key.path)!
    const start = generated.indexOf(`\n${name} = `, generated.indexOf(`\n[${section}]\n`))
    const edited = generated.slice(0, start) + generated.slice(start).replace(/ = .*/, ` = ${value}`)
    assert.equal(effectOf(load(edited)), effectOf(load(`${key.path} = ${value}`)), key.path)
  }
})

test('a file of an earlier release keeps its effect, and gets a note where that differs', () => {
  const earlier = generated.replaceAll(unsetMark, '(default)')
  const noted = (text: string): string[] => load(text).notes.map(({ key }) => key)
  assert.deepEqual(
    [generated, earlier].map((text) => storeOptions(load(text)).indexBytesMax),
    [undefined, 0],
  )
  assert.deepEqual(noted(earlier).sort(), ['monitoring.metrics_endpoint', 'store.index_bytes_max'])
  assert.deepEqual(noted(configToml(load(earlier))), noted(earlier))
  assert.ok(
    noted(earlier.replace('backend = "mmap"', 'backend = "lsm_tree"')).includes('persistence.lsm_tree.data_dir'),
  )
  assert.deepEqual(noted(earlier.replace(/^#.*\n(index_bytes_max|metrics_endpoint)/gm, '$1')), [])
})
