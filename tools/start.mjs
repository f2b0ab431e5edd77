// @ts-check
/**
 * `npm start`: runs the setup, then `orbit serve` on ./data with Redis on port 7379 and HTTP on 8080. Runs on Node 18.
 *
 * Arguments after `--` go to `orbit serve`, whose exit code is passed on. Each kind of signal is forwarded once, as an IPC
 * message, as in apps/node/bin/orbit.js. A Ctrl-C in a terminal reaches npm, this process and the server, and npm forwards
 * it again; the server would treat a second one as "stop immediately". If this process dies, the channel closes and the
 * server stops.
 *
 * npm starts this script through a shell. A signal sent only to npm ends that shell without reaching this process, so a
 * change of parent counts as SIGTERM. Otherwise the server would be orphaned.
 */

import { setup } from './setup.mjs'
import { pinnedNode, run, runTool, sourceFlags, toolEnvironment } from './toolchain.mjs'

const parentCheckMs = 250

await runTool(async () => {
  const parent = process.ppid
  await setup({ dist: false })
  const node = pinnedNode()
  return run(node, [...sourceFlags, 'apps/node/bin/orbit.js', 'serve', ...process.argv.slice(2)], {
    // A variable, so that `--http-port` overrides it.
    env: { ORBIT_HTTP_PORT: '8080', ...toolEnvironment(node) },
    stdio: ['inherit', 'inherit', 'inherit', 'ipc'],
    started: (server) => {
      const passed = new Set()
      /** @param {'SIGINT' | 'SIGTERM'} signal */
      const pass = (signal) => {
        if (passed.has(signal) || !server.connected) return
        passed.add(signal)
        // Ignore errors: a server that is exiting has already closed the channel.
        server.send({ signal }, () => undefined)
      }
      process.on('SIGINT', pass).on('SIGTERM', pass)
      setInterval(() => process.ppid !== parent && pass('SIGTERM'), parentCheckMs).unref()
    },
  })
})
