/** Carries a request to read the certificates and users again, as SIGHUP makes, to every worker of the process. */

import type { WorkerContext } from './component.ts'

const channelName = 'orbitkv: reload'

export function requestReload(): void {
  const channel = new BroadcastChannel(channelName)
  channel.postMessage(undefined)
  channel.close()
}

export function onReload(worker: WorkerContext, reload: () => void): void {
  const channel = new BroadcastChannel(channelName)
  channel.onmessage = reload
  channel.unref()
  worker.onStop(() => channel.close())
}
