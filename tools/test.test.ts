/** The test runner reports success only for tests that ran. */

import assert from 'node:assert/strict'
import { spawnSync } from 'node:child_process'
import { existsSync, globSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join, relative } from 'node:path'
import { test } from 'node:test'
import { fileURLToPath } from 'node:url'
import { shardOf } from './shards.mjs'
import { describeSkips, unexpectedSkips } from './skips.mjs'
import { findTests, isSlow, onDisk, testVariables } from './suite.mjs'
import { groupTests, writeGroup } from './test-groups.mjs'
import { dividedTests, longQuickTests, simulatedTests, systemTests, tierOf } from './tiers.mjs'
import { root } from './toolchain.mjs'

test('a second path filter is rejected', () => {
  const program = fileURLToPath(new URL('test.mjs', import.meta.url))
  const { status, stderr } = spawnSync(process.execPath, [program, 'tools/tidy/links', 'none'], { encoding: 'utf8' })
  assert.equal(status, 1)
  assert.match(stderr, /expected one path filter, but also got none/)
})

test('every ORBIT_ variable that a test reads is passed to it', () => {
  const asked = new Set<string>()
  for (const path of findTests({ slow: true })) {
    const text = readFileSync(join(root, path), 'utf8')
    for (const [, name = ''] of text.matchAll(/process\.env\.(ORBIT_\w+)/g)) asked.add(name)
  }
  assert.ok(asked.has('ORBIT_SEED'))
  assert.deepEqual(
    [...asked].filter((name) => !testVariables.has(name)),
    [],
  )
})

test('real-disk tests run with and without the addon, and simulated-disk tests run once', () => {
  const both = onDisk(findTests({ slow: true }))
  for (const path of ['foundation/runtime/src/real-disk.test.ts', 'storage/engine-log/src/engine-log.test.ts'])
    assert.ok(both.includes(path), path)
  assert.ok(!both.includes('storage/engine-log/src/sorted/compaction.model.test.ts'))
})

test('every test file of the repository is in a tier, and continuous integration runs both', () => {
  const isGenerated = (path: string) => /(^|[\\/])(node_modules|dist)$/.test(path)
  const written = globSync('**/*.test.*', { cwd: root, exclude: isGenerated }).map((path) => path.replaceAll('\\', '/'))
  const [quick, system] = ['quick', 'system'].map((tier) =>
    findTests({ slow: true }).filter((path) => tierOf(path) === tier),
  )
  assert.deepEqual([...quick, ...system].sort(), written.sort())
  const unused = (starts: readonly string[], files: string[]) =>
    starts.filter((start) => !files.some((path) => path.startsWith(start)))
  assert.deepEqual([...unused(simulatedTests, written), ...unused(systemTests, system)], [])
  assert.deepEqual(unused([...longQuickTests, ...dividedTests], quick), [])
  assert.match(readFileSync(join(root, '.ci/run'), 'utf8'), /^npm test .*\nnpm run test:system /m)
})

test('each variant runs in exactly one tier, and the quick tier has every test that is not repeated', () => {
  const namesIn = (tier: string) => {
    const { stdout } = runFile(`import { divideVariants } from '${new URL('variants.mjs', import.meta.url)}'
      process.env.TEST_TIER = '${tier}'
      divideVariants()
      const divided = await import('node:test')
      const declare = (name) => divided.test('case ' + name, () => {})
      declare('a')
      declare('b')
      for (let seed = 0; seed < 9; seed++) declare(seed)
      for (const name of 'xy') test.describe(name, () => void declare(name))`)
    return Array.from(stdout.matchAll(/case (\w)/g), ([, name]) => name).join('')
  }
  assert.deepEqual(['', 'quick', 'system'].map(namesIn), ['ab012345678xy', 'ab07x', '1234568y'])
})

test('slow files run first', () => {
  const files = findTests({ slow: true })
  const slowCount = files.filter(isSlow).length
  assert.ok(slowCount > 0)
  assert.ok(files.slice(0, slowCount).every(isSlow))
})

test('all tests of a file are counted and printed when its report exceeds the pipe buffer', () => {
  const { status, stdout } = runFile(`for (let i = 0; i < 2000; i++) test('x'.repeat(300) + i, () => {})`)
  assert.equal(status, 0)
  assert.match(stdout.slice(-300), /pass 2000\b/)
})

test('a file that exits in the middle of its tests fails the run, whatever its exit code', () => {
  const { status, stderr } = runFile(`test('ends', () => process.exit(0)); test('never runs', () => {})`)
  assert.equal(status, 1)
  assert.match(stderr, /some.test.mjs has no tests, or ended before it had reported all of them/)
})

test('a file fails the run if its last tests are never declared or it throws while loading', () => {
  const late = runFile(`test('a', () => {}); await new Promise((go) => setTimeout(go, 30_000)); test('b', () => {})`)
  assert.equal(late.status, 1)
  assert.match(late.stdout, /await nothing between its tests/)
  assert.equal(runFile(`test('a', () => {}); throw new Error('broken')`).status, 1)
})

test('every kind of skip is reported with its reason, and a missing program is unexpected', () => {
  const { skips } = runFile(`test('a', { skip: 'etcd is not installed' }, () => {})
    test.describe('b', { skip: 'etcd is not installed' }, () => {})
    test('c', (t) => t.skip('needs the native addon'))
    test('d', { skip: 'mounting a tmpfs needs root' }, () => {})
    test.skip('e', () => {})`)
  const reasonsOf = (hasAddon: boolean) => unexpectedSkips(skips, { hasAddon }).map(({ reason }) => reason)
  assert.deepEqual(reasonsOf(false), ['etcd is not installed', 'etcd is not installed', 'no reason is given for "e"'])
  assert.ok(reasonsOf(true).includes('needs the native addon'))
  assert.match(describeSkips(skips, 'skipped')[0], /^skipped: 2 in \S+some.test.mjs: etcd is not installed$/)
})

test('the error of a failed test is reported once, with its name', () => {
  const { errors } = runFile(`test('outer', (t) => t.test('inner', () => { throw new Error('broken') }))`)
  assert.equal(errors.length, 1)
  assert.match(errors[0], /^inner: Error: broken\n +at /)
})

test('the shards hold every file once, and take equally long', () => {
  const files = findTests({ slow: true })
  const times = Object.fromEntries(files.map((file, index) => [file, isSlow(file) ? 10 + (index % 7) * 30 : 2]))
  const shards = ['1/3', '2/3', '3/3'].map((shard) => shardOf(files, shard, times))
  assert.deepEqual(shards.flat().sort(), files.toSorted())
  const seconds = shards.map((shard) => shard.reduce((sum, file) => sum + times[file], 0))
  assert.ok(Math.max(...seconds) - Math.min(...seconds) <= 2, seconds.join())
  for (const bad of ['0/3', '4/3', '1', '1/x']) assert.throws(() => shardOf(files, bad), /--shard must be I\/N/)
})

test('an unhandled rejection fails the run', () => {
  const stray = `test('a', async () => { await null; Promise.reject(new Error('stray')); await new Promise(setImmediate) })`
  const { status, stdout } = runFile(stray)
  assert.equal(status, 1)
  assert.match(stdout, /stray/)
})

test('every file that uses fast-check gives it a seed', () => {
  const unseeded = findTests({ slow: true }).filter((path) => {
    const text = readFileSync(join(root, path), 'utf8')
    return /\bfc\.assert\(/.test(text) && !/\{ seed\b/.test(text)
  })
  assert.deepEqual(unseeded, [])
})

test('every file is in one group, with files of its own package that leave their process unchanged', () => {
  const files = findTests({ slow: true })
  const groups = groupTests(files)
  assert.deepEqual(groups.flat().sort(), files.toSorted())
  const shared = groups.filter((group) => group.length > 1)
  for (const group of shared) assert.equal(new Set(group.map((path) => path.split('/', 2).join())).size, 1)
  assert.ok(shared.flat().includes('storage/engine-log/src/sorted/compaction.model.test.ts'))
  assert.ok(!shared.flat().some((path) => isSlow(path) && !path.startsWith('tests/life/')))
  for (const path of ['foundation/base/src/random.test.ts', 'storage/objects/src/sdk-missing.test.ts'])
    assert.ok(files.includes(path) && !shared.flat().includes(path), path)
})

test('the files of a group run in one process, in order, each with its own hooks', () => {
  const file = (name: string) => `
    const note = (what) => () => console.log(process.pid, 'event ${name}', what)
    test.beforeEach(note('before')); test.after(note('after')); test('${name}', note('test'))`
  const { status, stdout } = runFile(file('a'), file('b'))
  assert.equal(status, 0)
  const events = [...stdout.matchAll(/(\d+) event (.*)/g)]
  assert.equal(new Set(events.map(([, pid]) => pid)).size, 1)
  assert.equal(events.map(([, , what]) => what).join(), 'a before,a test,a after,b before,b test,b after')
})

test('a grouped file fails the run if it fails, throws, awaits or has no tests, and the others still run', () => {
  for (const bad of [`test('a', () => a)`, `throw new Error('broken')`, `await null; test('a', () => {})`, '']) {
    const { status, stdout } = runFile(`test('first', () => {})`, bad, `test('last', () => {})`)
    assert.equal(status, 1, bad)
    assert.match(stdout, /pass 2\b/, bad)
  }
  assert.equal(runFile(`test('ends', () => process.exit(0))`, `test('never runs', () => {})`).status, 1)
})

/** Runs a file that contains these tests the way the suite does. Several files run as a group. */
function runFile(...contents: string[]) {
  const folder = mkdtempSync(join(tmpdir(), 'orbit-run-files-'))
  try {
    const files = contents.map((tests, index) => {
      const file = join(folder, `${index}-some.test.mjs`)
      writeFileSync(file, `import { test } from 'node:test'\n${tests}`)
      return relative(root, file)
    })
    const program = files.length === 1 ? files[0] : join(folder, 'group.mjs')
    if (files.length > 1) writeGroup(files, program)
    const totalsPath = join(folder, 'totals.json')
    const settings = { programs: { [program]: files }, filesAtOnce: 1, timeoutMs: 60_000, totalsPath }
    // The runner refuses to start inside another test.
    const env = { ...process.env, NODE_TEST_CONTEXT: undefined }
    const args = [join(root, 'tools/run-files.mjs'), join(folder, 'settings.json')]
    writeFileSync(args[1], JSON.stringify(settings))
    const result = spawnSync(process.execPath, args, { cwd: root, encoding: 'utf8', env })
    const { skips = [], errors = [] } = existsSync(totalsPath) ? JSON.parse(readFileSync(totalsPath, 'utf8')) : {}
    return { ...result, skips, errors }
  } finally {
    rmSync(folder, { recursive: true })
  }
}
