/** Which signals to npx request the cut-over of an import that follows a Redis server. */

import assert from 'node:assert/strict'
import { readFileSync } from 'node:fs'
import { test } from 'node:test'
import { root } from '../support/files.ts'
import { TestProcess } from '../support/process.ts'
import { skip as lacksRedis, startSource, startTarget } from './redis-servers.ts'

const skip = lacksRedis || (process.platform !== 'linux' && 'needs Linux')

/** A process and its descendants, none of which has several children. */
function familyOf(pid: number): number[] {
  const child = Number.parseInt(readFileSync(`/proc/${pid}/task/${pid}/children`, 'latin1'), 10)
  return child > 0 ? [pid, ...familyOf(child)] : [pid]
}

const withChild = '--import data:text/javascript,process.execve=undefined'

// Bash replaces itself with the command, while the sh of Debian stays between npx and the command.
for (const [signal, receivers, shell, nodeOptions, isCutOver] of [
  ['SIGTERM', 'npx', 'sh', '', true],
  ['SIGTERM', 'npx', 'sh', withChild, true],
  ['SIGHUP', 'npx', 'bash', '', false],
  ['SIGKILL', 'the launcher', 'sh', withChild, false],
] as const) {
  const launcher = nodeOptions === '' ? '' : ', with a launcher that starts a child'
  test(`${signal} to ${receivers} under ${shell} ${isCutOver ? 'cuts over' : 'stops'}${launcher}`, {
    skip,
  }, async (t) => {
    const source = await startSource(t)
    const target = await startTarget(t)
    await source.client.call('SET', 'order', 'paid')
    const command = ['orbit', 'import', source.url, '--url', target.url, '--follow']
    const npx = new TestProcess(['npx', '--no', `--script-shell=${shell}`, ...command], {
      folder: root,
      env: { NODE_OPTIONS: nodeOptions },
    })
    await npx.says(/following/, 'stderr')
    const family = familyOf(npx.child.pid ?? assert.fail())
    const pids = { npx: family.slice(0, 1), 'the launcher': family.slice(-2, -1), 'every process': family }
    for (const pid of pids[receivers]) process.kill(pid, signal)
    // The import also holds the pipes, so this waits for its end.
    await npx.finished
    assert.match(npx.output, isCutOver ? /^verified: 1 key/m : /run the same command to continue/)
  })
}
