/**
 * The entry point of `orbit`, started by bin/orbit.js. It passes the process's streams, environment and signals to
 * run.ts and exits with its code. No other file in this package touches the process's streams or signal handlers.
 */

import { realClock } from '@orbitkv/runtime'
import { Interrupts } from './cli/interrupts.ts'
import { reportError, runOrbit } from './cli/run.ts'
import { Notes, Output } from './cli/terminal/output.ts'
import { onStopRequest } from './server/stop-request.ts'

const parentCheckMs = 250
const undoMsMax = 1000

// Without a listener, SIGUSR1 opens Node's debugger, which has no login. Node's --inspect still opens it.
process.on('SIGUSR1', () => {})

const interrupts = new Interrupts()
const { npm_lifecycle_event: npmEvent, npm_lifecycle_script: npmScript = '' } = process.env
const isNpmChild = npmEvent === 'npx' || /\borbit\b/.test(npmScript)
interrupts.attach(process, stopNow, isNpmChild ? () => realClock.monotonic() : undefined)
onStopRequest(interrupts)
// A signal sent only to npx kills just the intermediate shell, so watch for the parent's exit. bin/orbit.js does the
// same, but may have been replaced by this process.
if (process.env.npm_lifecycle_event === 'npx') {
  const parent = process.ppid
  setInterval(() => process.ppid !== parent && interrupts.abandon(), parentCheckMs).unref()
}
// The IPC channel to the launcher must not keep the process alive.
process.channel?.unref()

const notes = new Notes(process.stderr, process.env)
for (const event of ['uncaughtException', 'unhandledRejection']) {
  // This is a bug, so exit. Acknowledged writes are safe at their durability level.
  process.on(event, (error) =>
    process.exit(reportError(error, { notes, env: process.env, json: process.argv.includes('--json') })),
  )
}

const code = await runOrbit(process.argv.slice(2), {
  env: process.env,
  folder: process.cwd(),
  input: standardInput(),
  output: new Output(process.stdout, process.env),
  notes,
  clock: realClock,
  interrupts,
})
// Exit explicitly, so that handles left open by a command (such as a half-read pipe) cannot keep the process alive.
process.exit(code)

function stopNow(): void {
  const exit = (): never => process.exit(interrupts.exitCode)
  const undoing = interrupts.beforeStoppingNow?.() ?? exit()
  void Promise.race([undoing, realClock.sleep(undoMsMax)]).finally(exit)
}

/** Yields standard input, opening it only when a command starts to read. */
async function* standardInput(): AsyncGenerator<Uint8Array> {
  yield* process.stdin
}
