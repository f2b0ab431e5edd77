/**
 * The entry point of a runner: a child process of the server that loads the actor module and runs its code. It stores
 * no data. An unhandled error or a call to `process.exit` fails only the task that caused it.
 */

import { createHook } from 'node:async_hooks'
import { writeFile } from 'node:fs'
import { createServer, Socket } from 'node:net'
import { actorErrors, Registry, reasonOf, traceOf } from '@orbitkv/actors/runner'
import { hasCode } from '@orbitkv/base'
import { startOwnThread } from '@orbitkv/runtime'
import { type CodeLocation, type Command, cells, closed, locatorName, pipes, readLines, watchMs } from '../messages.ts'
import { toRemoteError } from '../remote-error.ts'
import { Link } from './link.ts'
import { importModule } from './loader.ts'
import { currentOrigin, failCurrentTask, Tasks } from './tasks.ts'

const exit = process.exit.bind(process)
const shared = new Int32Array(new SharedArrayBuffer(cells.count * Int32Array.BYTES_PER_ELEMENT))
const link = new Link(shared)
const reported = new WeakSet<object>()
let tasks: Tasks | undefined
let isTracing = false
let tracedTask: number | undefined

// A terminal or service manager signals the whole group, but the server needs its runners while it drains or reloads.
// SIGUSR1 would open Node's debugger, which has no login.
for (const signal of ['SIGINT', 'SIGTERM', 'SIGHUP', 'SIGUSR1']) process.on(signal, () => {})
process.on('unhandledRejection', (error) => onStray(error, 'unhandled rejection'))
process.on('uncaughtException', (error) => onStray(error, 'uncaught exception'))
process.exit = (code) => {
  const error = new Error(`process.exit(${code ?? ''}) was called`)
  onStray(error, 'refused exit')
  throw error
}
process.title = 'orbit actors'
Error.stackTraceLimit = 20
// The heap limit does not cover buffers. If they exhaust memory, the OOM killer should pick this process, not the
// server.
if (process.platform === 'linux') writeFile('/proc/self/oom_score_adj', '1000', () => {})
new Socket({ fd: pipes.commands, writable: false })
  .setEncoding('utf8')
  .on('data', readLines(handle))
  .on('error', () => exit())
  .on('close', () => exit())

function handle(command: Command): void {
  if (command.kind === 'load') void load(command)
  else tasks?.handle(command)
}

async function load(command: Command & { kind: 'load' }): Promise<void> {
  const { path, sources = { urls: {}, files: {} }, traceMs, inspectPort } = command
  // The watchdog would take a breakpoint for an endless loop.
  if (inspectPort === undefined) startWatchdog()
  else acceptDebugger(inspectPort)
  try {
    const registry = Registry.fromExports(await importModule(path, sources, command.serverUrl))
    const types = registry.describe().map(({ name }) => registry.get(name).manifest)
    if (types.length === 0) throw new Error('it exports no result of defineActor')
    if (traceMs > 0) traceFor(traceMs)
    tasks = new Tasks(registry, link, shared, trace)
    link.sendNow({ kind: 'loaded', types, sources })
  } catch (error) {
    const isInvalid = hasCode(error, 'actors.bad_definition')
    const failure = isInvalid ? error : actorErrors.bad_module({ path, problem: reasonOf(error) }, error)
    // Copy the fields explicitly, because the actor module may have loaded its own copy of the error class.
    const { message, code, retry, details } = Object(failure)
    link.sendNow({ kind: 'not_loaded', error: { ...toRemoteError(failure), message, code, retry, details }, sources })
  }
}

function onStray(error: unknown, what: string): void {
  if (reported.has(Object(error))) return
  reported.add(Object(error))
  link.send({
    kind: 'stray',
    reason: `${what}: ${reasonOf(error)}`,
    location: { origin: currentOrigin(), trace: traceOf(error) },
  })
  failCurrentTask(error)
}

/** Opens the inspector as soon as the port is free. After a reload, the previous runner holds it until it exits. */
function acceptDebugger(port: number): void {
  const host = '127.0.0.1'
  const probe = createServer()
    .on('error', () => setTimeout(acceptDebugger, watchMs, port).unref())
    .listen(port, host, () => probe.close(() => process.getBuiltinModule('node:inspector').open(port, host)))
}

function startWatchdog(): void {
  shared[cells.lastStarted] = closed
  setInterval(() => Atomics.add(shared, cells.heartbeat, 1), watchMs / 2).unref()
  // The watchdog calls this through the inspector, on the stack of whatever is blocking the event loop.
  const locate = (): CodeLocation => {
    link.flush()
    return { origin: currentOrigin(), trace: traceOf(new Error()) }
  }
  Object.defineProperty(globalThis, Symbol.for(locatorName), { value: locate })
  const file = new URL(import.meta.url.endsWith('.ts') ? './watchdog.ts' : './watchdog.js', import.meta.url)
  startOwnThread(file, { workerData: shared }, (cause) => onStray(cause, 'the watchdog has ended')).unref()
}

/** After a crash with no known cause, reports each task switch to the server before the task's code runs. */
function traceFor(durationMs: number): void {
  const hook = createHook({ before: trace }).enable()
  isTracing = true
  setTimeout(() => {
    hook.disable()
    link.sendNow({ kind: 'entered', origin: undefined })
    isTracing = false
  }, durationMs).unref()
}

function trace(): void {
  const origin = isTracing ? currentOrigin() : undefined
  if (origin === undefined || origin.task === tracedTask) return
  tracedTask = origin.task
  link.sendNow({ kind: 'entered', origin })
}
