/** Runs examples of the guides as written. apps/orbitkv/src/readme.test.ts runs the first program of each page. */

import assert from 'node:assert/strict'
import { readFileSync, symlinkSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { test } from 'node:test'
import { root, temporaryFolder } from '../support/files.ts'
import { orbitOk, preferThisProcess } from '../support/orbit.ts'
import { nodeFlags, TestProcess } from '../support/process.ts'

preferThisProcess()

const read = (page: string): string => readFileSync(join(root, 'docs', page), 'utf8')

/** Runs the first shell block of a page, and returns each command with its comment and its output. */
async function runCommands(text: string, folder: string) {
  const [, example = ''] = /```sh\n([^`]+)```/.exec(text) ?? []
  const results = []
  for (const line of example.trimEnd().split('\n')) {
    const [command = '', remark = ''] = line.split(/ +# /)
    const { stdout } = await orbitOk(command.split(' ').slice(1), { folder })
    results.push({ command, remark, stdout })
  }
  return results
}

test('the example of docs/operating/backup.md', async (context) => {
  const text = read('operating/backup.md')
  const results = await runCommands(text, temporaryFolder(context).path)
  const [, expected] = /The last command prints:\n\n```\n([^`]+)```/.exec(text) ?? []
  assert.equal(results.at(-1)!.stdout, expected)
})

test('the example of docs/operating/moving.md', async (context) => {
  const results = await runCommands(read('operating/moving.md'), temporaryFolder(context).path)
  const reads = results.filter(({ command }) => command.startsWith('orbit get'))
  assert.ok(reads.length > 0)
  for (const { stdout, remark } of reads) assert.equal(stdout, remark)
})

test('the example of balances in docs/orders.md', async (context) => {
  const folder = temporaryFolder(context).path
  const pattern = /^## Balances$.*?^```ts\n(.*?)^```\n\nIt prints:\n\n```\n(.*?)^```$/ms
  const [, program, expected] = pattern.exec(read('orders.md')) ?? []
  symlinkSync(join(root, 'node_modules'), join(folder, 'node_modules'), 'dir')
  writeFileSync(join(folder, 'example.mts'), program)
  const { stdout, stderr } = await new TestProcess([process.execPath, ...nodeFlags, 'example.mts'], { folder }).finished
  assert.deepEqual({ stdout, stderr }, { stdout: expected, stderr: '' })
})
