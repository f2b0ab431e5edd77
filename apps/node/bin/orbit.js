#!/usr/bin/env node
/**
 * The launcher of `orbit`: finds the Node that runs the command line and hands over to it.
 *
 * It is plain JavaScript for Node 18 and later, since the invoking Node may be older than the project needs.
 * - In the published package (only dist exists), it imports dist/main.js if this Node is new enough.
 * - In a checkout (src/main.ts exists), it runs src/main.ts with the workspace's own Node.
 *
 * Running from a checkout needs the flag --conditions, which Node reads only at startup, so a second Node must start.
 * With process.execve (22.15 and later, not on Windows) it replaces this process, which preserves the pid, terminal,
 * signals and exit code. Otherwise the launcher spawns a child that inherits stdio and has an IPC channel:
 * - Signals are forwarded as messages. Ctrl-C on a terminal already reaches both processes, so a forwarded signal would
 *   count twice and force an immediate stop. With messages, the child takes the larger count (src/cli/interrupts.ts).
 * - If the launcher dies for any reason, the channel closes and the child stops as on SIGTERM, so it is never orphaned.
 * - The launcher exits with the child's exit code or signal.
 *
 * npx starts the launcher through a shell. A signal sent only to npx kills that shell and never arrives here, so a
 * change of parent counts as SIGTERM; otherwise a server would be left running. src/main.ts does the same if there is
 * no child.
 */

import { spawn } from 'node:child_process'
import { existsSync, readFileSync } from 'node:fs'
import { constants } from 'node:os'
import { dirname, join } from 'node:path'
import { fileURLToPath, pathToFileURL } from 'node:url'

const nodeOldest = [22, 18]
// The exit code for an unsuitable installation. It equals the "configuration" code in src/cli/exit-codes.ts.
const exitConfiguration = 3
// SIGHUP is not passed on: it ends the launcher, and the closed IPC channel stops the child. To make such a child reload,
// signal the pid that it prints.
const passedSignals = ['SIGINT', 'SIGTERM']
const parentCheckMs = 250
const flags = ['--conditions=orbit-source', '--disable-warning=ExperimentalWarning']

const packageFolder = dirname(dirname(fileURLToPath(import.meta.url)))
const source = join(packageFolder, 'src', 'main.ts')
const built = join(packageFolder, 'dist', 'main.js')

// Without a listener, SIGUSR1 opens Node's debugger, which has no login. src/main.ts does the same.
process.on('SIGUSR1', () => {})

// Until a server has read its settings, it cannot know whether SIGHUP means a reload. src/cli/interrupts.ts ends this.
if (process.argv[2] === 'serve') {
  const ignore = () => {}
  process.on('SIGHUP', ignore).once('configured', () => process.off('SIGHUP', ignore))
}

if (existsSync(source)) await runSource()
else if (!suitable(process.versions.node)) refuse()
else await import(pathToFileURL(built).href)

async function runSource() {
  if (process.execArgv.includes(flags[0]) && suitable(process.versions.node)) {
    await import(pathToFileURL(source).href)
    return
  }
  const node = workspaceNode() ?? (suitable(process.versions.node) ? process.execPath : undefined)
  if (node === undefined) {
    refuse()
    return
  }
  // Without the compile cache, compilation takes half the run time of a short command.
  process.env.NODE_COMPILE_CACHE ??= join(packageFolder, '..', '..', 'node_modules', '.cache', 'compiled')
  const args = [...flags, source, ...process.argv.slice(2)]
  if (typeof process.execve !== 'function' || process.platform === 'win32') runChild(node, args)
  // Pass the environment explicitly: Node 22.18 otherwise starts with an empty one.
  else process.execve(node, [node, ...args], process.env)
}

/** Finds the workspace's own Node, searching each node_modules from here upward. */
function workspaceNode() {
  // The workspace's Node is linked against glibc, so it cannot run on musl.
  if (existsSync('/proc/self/maps') && readFileSync('/proc/self/maps', 'latin1').includes('/ld-musl-')) return undefined
  const names = [
    join(`node-${process.platform}-${process.arch}`, 'bin', process.platform === 'win32' ? 'node.exe' : 'node'),
    join('.bin', 'node'),
  ]
  for (let folder = packageFolder; ; folder = dirname(folder)) {
    for (const name of names) {
      const path = join(folder, 'node_modules', name)
      if (existsSync(path)) return path
    }
    if (folder === dirname(folder)) return undefined
  }
}

function runChild(node, args) {
  process.removeAllListeners('SIGHUP')
  const child = spawn(node, args, { stdio: ['inherit', 'inherit', 'inherit', 'ipc'] })
  for (const signal of passedSignals) {
    process.on(signal, () => {
      // The child may already be exiting, so a failed send is ignored.
      if (child.connected) child.send({ signal }, () => undefined)
    })
  }
  if (process.env.npm_lifecycle_event === 'npx') {
    const parent = process.ppid
    // If the parent exits, close the IPC channel. The child treats that as the death of its launcher, and stops.
    setInterval(() => process.ppid !== parent && child.connected && child.disconnect(), parentCheckMs).unref()
  }
  child.on('error', (error) => {
    process.stderr.write(
      `orbit: cannot start ${node} (${error.message}); run npm install in the workspace (cli.no_node)\n`,
    )
    process.exitCode = exitConfiguration
  })
  child.on('exit', (code, signal) => {
    if (signal === null) {
      process.exit(code)
    }
    for (const passed of passedSignals) process.removeAllListeners(passed)
    process.kill(process.pid, signal)
    // Only reached where a signal does not end the process, as on Windows.
    setTimeout(() => process.exit(128 + (constants.signals[signal] ?? 0)), 1000)
  })
}

function suitable(version) {
  const [major, minor] = version.split('.').map(Number)
  return major > nodeOldest[0] || (major === nodeOldest[0] && minor >= nodeOldest[1])
}

function refuse() {
  process.stderr.write(
    `orbit: Node ${process.versions.node} is too old; use Node ${nodeOldest.join('.')} or later, or run npm install in a checkout (cli.no_node)\n`,
  )
  process.exitCode = exitConfiguration
}
