/** The random source of Node programs, from its first number on. */

import assert from 'node:assert/strict'
import { execFileSync } from 'node:child_process'
import { test } from 'node:test'

const skip = process.platform !== 'linux' && 'needs Linux'

/** Draws in a new process, after it has run `setup`. */
function draw(count: number, setup = ''): { numbers: number[]; usedWebCrypto: boolean } {
  const program = `const { realRandomUint32 } = await import('${import.meta.resolve('./system-randomness.ts')}')
    const fs = process.getBuiltinModule('node:fs')
    ${setup}
    const numbers = Array.from({ length: ${count} }, realRandomUint32)
    const usedWebCrypto = process.moduleLoadList.some((name) => name.endsWith('/webcrypto'))
    fs.writeSync(1, JSON.stringify({ numbers, usedWebCrypto }))`
  const args = ['-c', 'ulimit -n 128 && exec "$0" --input-type=module', process.execPath]
  return JSON.parse(execFileSync('sh', args, { input: program, encoding: 'utf8' }))
}

test('the first numbers need no Web Crypto, and numbers differ within and between processes', { skip }, () => {
  const few = draw(64)
  const many = draw(200)
  assert.deepEqual([few.usedWebCrypto, many.usedWebCrypto], [false, true])
  assert.ok(new Set([...few.numbers, ...many.numbers]).size > 260)
})

test('it works without a free file descriptor', { skip }, () => {
  const { numbers, usedWebCrypto } = draw(64, "try { for (;;) fs.openSync('/dev/null') } catch {}")
  assert.ok(usedWebCrypto)
  assert.ok(new Set(numbers).size > 60)
})
