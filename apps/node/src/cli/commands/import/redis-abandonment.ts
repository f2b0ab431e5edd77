/**
 * Tells whether an import that follows a Redis server has lost its terminal or its launcher, which requests no cut-over.
 *
 * npx passes SIGTERM on to the shell in which it runs the command. If that shell has not replaced itself with the command,
 * the signal ends only the shell. The end of that shell therefore counts as SIGTERM, unless there has been a hangup.
 */

import { readFileSync } from 'node:fs'
import { isatty } from 'node:tty'
import type { Context } from '../../context.ts'

/** Also handles SIGHUP, which must not end the process before the source is restored. */
export function watchAbandonment({ env, interrupts }: Context): () => boolean {
  const terminals = [0, 1, 2].filter((fd) => isatty(fd))
  // A launcher that has started this process as its child stands between it and the shell.
  const launcher = process.send === undefined ? process.pid : process.ppid
  const shell = env.npm_lifecycle_event === 'npx' ? shellOf(launcher) : undefined
  let isHungUp = false
  interrupts.onHangup(() => {
    isHungUp = true
    interrupts.abandon()
  })
  return () => {
    if (!interrupts.isAbandoned) return false
    const hasLauncher = launcher === process.pid || launcher === process.ppid
    const isShellEnded = shell !== undefined && hasLauncher && shellOf(launcher) !== shell
    return !isShellEnded || isHungUp || !terminals.every((fd) => isatty(fd))
  }
}

/** The id of a process's parent, if that is a shell that runs a command. Only Linux tells that. */
function shellOf(pid: number): string | undefined {
  try {
    const parent = /^PPid:\s*(\d+)/m.exec(readFileSync(`/proc/${pid}/status`, 'latin1'))?.[1]
    return readFileSync(`/proc/${parent}/cmdline`, 'latin1').split('\0')[1] === '-c' ? parent : undefined
  } catch {
    return undefined
  }
}
