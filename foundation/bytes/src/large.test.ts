/** Large arrays in a process whose address space is limited. */

import assert from 'node:assert/strict'
import { execFileSync } from 'node:child_process'
import { test } from 'node:test'

const program = `
  import { grown } from '${new URL('./large.ts', import.meta.url)}'
  const lists = Array.from({ length: 16 }, (_, index) => grown(Int32Array.of(index), 2 ** 19))
  const other = new SharedArrayBuffer(0, { maxByteLength: 5 * 2 ** 30 })
  console.log(grown(lists[15], 2 ** 20)[0], other.growable)
`

test('under ulimit -v, growing arrays leave the address space to others', {
  skip: process.platform !== 'linux',
}, () => {
  const node = [process.execPath, '--conditions=orbit-source', '--input-type=module', '-e', program]
  const output = execFileSync('sh', ['-c', 'ulimit -v 50000000 && exec "$@"', 'sh', ...node], { encoding: 'utf8' })
  assert.equal(output, '15 true\n')
})
