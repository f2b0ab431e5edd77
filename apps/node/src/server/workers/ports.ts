/** Message ports between threads, and channels over them. */

import { MessageChannel, type MessagePort } from 'node:worker_threads'
import { type Call, Channel, type ChannelMessage, type ChannelOptions, type Reply } from '@orbitkv/routing'
import { realClock } from '@orbitkv/runtime'
import { decodeFromThread, encodeForThread } from '@orbitkv/transport'
import type { WorkerShare } from '../component.ts'

/** A worker's port to each other worker, by index. */
export type PeerPorts = readonly (MessagePort | undefined)[]

/** Connects every pair of workers. */
export function portMesh(workerCount: number): PeerPorts[] {
  const mesh: (MessagePort | undefined)[][] = Array.from({ length: workerCount }, () => [])
  for (let from = 0; from < workerCount; from++) {
    for (let to = from + 1; to < workerCount; to++) {
      const { port1, port2 } = new MessageChannel()
      mesh[from]![to] = port1
      mesh[to]![from] = port2
    }
  }
  return mesh
}

/** The `share` of a component whose workers only need ports to each other. */
export function sharePortMesh(workerCount: number): WorkerShare<PeerPorts>[] {
  return portMesh(workerCount).map((ports) => ({ data: ports, transfer: ports.filter((port) => port !== undefined) }))
}

export function channelOver<Request, Response>(
  port: MessagePort,
  serve: ChannelOptions<Request, Response>['serve'],
): Channel<Request, Response> {
  const channel = new Channel({ clock: realClock, send: (batch) => port.postMessage(batch), serve })
  port.on('message', (batch: ChannelMessage[]) => channel.receive(batch))
  return channel
}

/** A channel for the calls of shards. They carry many small objects, so it encodes a batch instead of cloning it. */
export function shardChannelOver(port: MessagePort, serve: ChannelOptions<Call, Reply>['serve']): Channel {
  function send(batch: readonly ChannelMessage[]): void {
    const encoded = encodeForThread(batch)
    if (encoded === undefined) port.postMessage(batch)
    else port.postMessage(encoded, [encoded])
  }
  const channel = new Channel({ clock: realClock, send, serve })
  port.on('message', (message: ChannelMessage[] | ArrayBuffer) =>
    channel.receive(Array.isArray(message) ? message : (decodeFromThread(message) as ChannelMessage[])),
  )
  return channel
}
