/** Keeps the user registries of a server's workers in sync. Worker 0 holds the authoritative copy. */

import type { AccessRegistry, SharedUsers, UsersVersion } from '@orbitkv/access'
import { channelOver, type PeerPorts } from './workers/ports.ts'

/**
 * A message to worker 0 proposes new ACL text with the version that it replaces, or is undefined to read the current
 * users. A message from worker 0 announces a new version.
 */
type Message = UsersVersion | undefined

export function shareAmongWorkers(registry: AccessRegistry, ports: PeerPorts): SharedUsers {
  const toFirst = ports[0]
  if (toFirst === undefined) return authority(registry, ports)
  const channel = channelOver<Message, unknown>(toFirst, (users) => registry.receive(users!))
  return {
    read: () => channel.call(undefined) as Promise<UsersVersion>,
    swap: (text, version) => channel.call({ text, version }) as Promise<boolean>,
  }
}

function authority(registry: AccessRegistry, ports: PeerPorts): SharedUsers {
  const shared: SharedUsers = {
    read: async () => registry.current,
    async swap(text, expectedVersion) {
      if (registry.current.version !== expectedVersion) return false
      const next = { text, version: expectedVersion + 1 }
      registry.receive(next)
      await Promise.all(channels.map((channel) => channel.call(next)))
      return true
    },
  }
  const serve = (swap: Message) => (swap === undefined ? shared.read() : shared.swap(swap.text, swap.version))
  const channels = ports.filter((port) => port !== undefined).map((port) => channelOver<Message, unknown>(port, serve))
  return shared
}
