/** Asks this process to stop gracefully, from any of its threads. Windows cannot send SIGTERM: `process.kill` ends a process at once. */

const channelName = 'orbitkv: stop'

export function requestStop(): void {
  if (process.platform !== 'win32') {
    process.kill(process.pid, 'SIGTERM')
    return
  }
  const channel = new BroadcastChannel(channelName)
  channel.postMessage(undefined)
  channel.close()
}

/** On Windows, calls `stop` for a request or Ctrl-Break, and `abandon` when the console is closed. Elsewhere a request is SIGTERM. */
export function onStopRequest(interrupts: { stop(): void; abandon(): void }): void {
  if (process.platform !== 'win32') return
  const channel = new BroadcastChannel(channelName)
  channel.onmessage = () => interrupts.stop()
  channel.unref()
  process.on('SIGBREAK', () => interrupts.stop())
  process.on('SIGHUP', () => interrupts.abandon())
}
