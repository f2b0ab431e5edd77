/**
 * Starts a thread for OrbitKV's own work, such as compaction or copying files.
 *
 * Invariants:
 * 1. It runs none of the application's code. Node would run the preloads of the command line and of NODE_OPTIONS in it.
 * 2. Its end is reported exactly once, whether it threw, ran out of work or was terminated.
 */

import { Worker, type WorkerOptions } from 'node:worker_threads'

/** Node splits NODE_OPTIONS at the spaces outside double quotes. */
const word = /(?:[^\s"]|"(?:\\.|[^"\\])*")+/g
const preload = /^(?:-r|--require|--import|--(?:experimental[-_])?loader)(=|$)/
/** Under Yarn's Plug'n'Play, no package can be found without these preloads. */
const resolver = /\.pnp\.(?:c?js|loader\.mjs)$/

export function startOwnThread(file: URL, options: WorkerOptions, onEnd: (cause: Error) => void): Worker {
  const execArgv = process.execArgv.filter((option) => /^--(conditions|disable-warning)=/.test(option))
  const thread = withoutPreloads(() => new Worker(file, { ...options, execArgv }))
  let hasEnded = false
  const end = (cause: Error): void => {
    if (hasEnded) return
    hasEnded = true
    onEnd(cause)
  }
  return thread.on('error', end).on('exit', (code) => end(new Error(`the thread ended with the exit code ${code}`)))
}

/**
 * A thread copies the environment when it is constructed. Its `env` option would not do, because Node then refuses the
 * options in NODE_OPTIONS that concern the whole process.
 */
function withoutPreloads(start: () => Worker): Worker {
  const given = process.env.NODE_OPTIONS
  const words: string[] = given?.match(word) ?? []
  const kept: string[] = []
  for (let at = 0; at < words.length; at++) {
    const [flag, equals] = preload.exec(words[at].replaceAll('"', '')) ?? []
    const option = equals === '' ? [words[at], words[++at]] : [words[at]]
    if (flag === undefined || resolver.test(option.join(' ').replaceAll('"', ''))) kept.push(...option)
  }
  if (kept.length === words.length) return start()
  process.env.NODE_OPTIONS = kept.join(' ')
  try {
    return start()
  } finally {
    process.env.NODE_OPTIONS = given
  }
}
