/** SUBSCRIBE, PUBLISH and related commands. Messages go to the current subscribers and are not stored. */

import { compileGlob } from '@orbitkv/bytes'
import { type Receiver, type RemoteSubscribers, type SubscriptionKind, subscriptionCount } from '../core/channels.ts'
import type { Call, CommandSpec } from '../core/command.ts'
import { helpCommand } from '../core/help.ts'
import { deliver, notified } from '../core/messages.ts'
import { isOnWorkerPort } from '../core/ports.ts'
import type { Session } from '../core/session.ts'
import type { Reply } from '../protocol/reply.ts'
import { latin1 } from '../protocol/text.ts'

const pubsub = { group: 'pubsub', categories: ['pubsub'], complexity: 'O(N) for N names' } as const
const listening = ['pubsub', 'noscript', 'loading', 'stale'] as const

const subcommands: readonly CommandSpec[] = [
  {
    ...pubsub,
    name: 'channels',
    arity: -2,
    flags: ['pubsub', 'loading', 'stale'],
    since: '2.8.0',
    summary: 'Lists active channels.',
    syntax: '[pattern]',
    run: (call) => listNames(call, namesOf(call, 'channels')),
  },
  {
    ...pubsub,
    name: 'numpat',
    arity: 2,
    flags: ['pubsub', 'loading', 'stale'],
    since: '2.8.0',
    complexity: 'O(1)',
    summary: 'Counts subscribed patterns.',
    syntax: '',
    run: (call) =>
      call.reply.integer(remoteOf(call) ? namesOf(call, 'patterns').size : call.server.channels.patternCount),
  },
  {
    ...pubsub,
    name: 'numsub',
    arity: -2,
    flags: ['pubsub', 'loading', 'stale'],
    since: '2.8.0',
    summary: 'Counts the subscribers of channels.',
    syntax: '[channel [channel ...]]',
    run: (call) => countListeners(call, 'channels'),
  },
  {
    ...pubsub,
    name: 'shardchannels',
    arity: -2,
    flags: ['pubsub', 'loading', 'stale'],
    since: '7.0.0',
    summary: 'Lists active shard channels.',
    syntax: '[pattern]',
    run: (call) => listNames(call, namesOf(call, 'shardChannels')),
  },
  {
    ...pubsub,
    name: 'shardnumsub',
    arity: -2,
    flags: ['pubsub', 'loading', 'stale'],
    since: '7.0.0',
    summary: 'Counts the subscribers of shard channels.',
    syntax: '[shardchannel [shardchannel ...]]',
    run: (call) => countListeners(call, 'shardChannels'),
  },
]

export const pubsubCommands: readonly CommandSpec[] = [
  {
    ...pubsub,
    name: 'subscribe',
    arity: -2,
    flags: listening,
    since: '2.0.0',
    summary: 'Subscribes to channels.',
    syntax: 'channel [channel ...]',
    run: (call) => subscribe(call, 'subscribe', (name) => call.server.channels.subscribe(call.session, name)),
  },
  {
    ...pubsub,
    name: 'psubscribe',
    arity: -2,
    flags: listening,
    since: '2.0.0',
    summary: 'Subscribes to patterns.',
    syntax: 'pattern [pattern ...]',
    run: (call) => subscribe(call, 'psubscribe', (name) => call.server.channels.subscribePattern(call.session, name)),
  },
  {
    ...pubsub,
    name: 'unsubscribe',
    arity: -1,
    flags: listening,
    since: '2.0.0',
    summary: 'Unsubscribes from channels.',
    syntax: '[channel [channel ...]]',
    run: (call) => {
      const { server, session } = call
      const own = session.subscriptions?.channels
      unsubscribe(call, 'unsubscribe', own, subscriptionCount, (name) => server.channels.unsubscribe(session, name))
    },
  },
  {
    ...pubsub,
    name: 'punsubscribe',
    arity: -1,
    flags: listening,
    since: '2.0.0',
    summary: 'Unsubscribes from patterns.',
    syntax: '[pattern [pattern ...]]',
    run: (call) => {
      const { server, session } = call
      const own = session.subscriptions?.patterns
      unsubscribe(call, 'punsubscribe', own, subscriptionCount, (name) =>
        server.channels.unsubscribePattern(session, name),
      )
    },
  },
  {
    ...pubsub,
    name: 'publish',
    arity: 3,
    flags: ['pubsub', 'loading', 'stale', 'fast'],
    since: '2.0.0',
    complexity: 'O(N + M) for N subscribers and M patterns',
    summary: 'Publishes a message and returns the number of receivers.',
    syntax: 'channel message',
    difference: 'A client receives its own message after the reply.',
    run: (call) => {
      const { server, session } = call
      const slot = session.eventSlot
      session.eventSlot = undefined
      publish(call, 'message', (name) =>
        slot === undefined ? server.channels.receivers(name) : notified(server, name, slot),
      )
    },
  },
  {
    ...pubsub,
    name: 'ssubscribe',
    arity: -2,
    flags: listening,
    keys: [{ first: 1, last: -1, step: 1, flags: ['not_key'] }],
    since: '7.0.0',
    summary: 'Subscribes to shard channels.',
    syntax: 'shardchannel [shardchannel ...]',
    run: (call) => {
      const { arguments: args, reply, server, session } = call
      for (let index = 1; index < args.count; index++) {
        const name = latin1(args.bytes, args.start(index), args.end(index))
        server.channels.subscribeShard(session, name)
        replyChange(reply, 'ssubscribe', name, shardCountOf(session))
      }
    },
  },
  {
    ...pubsub,
    name: 'sunsubscribe',
    arity: -1,
    flags: listening,
    keys: [{ first: 1, last: -1, step: 1, flags: ['not_key'] }],
    since: '7.0.0',
    summary: 'Unsubscribes from shard channels.',
    syntax: '[shardchannel [shardchannel ...]]',
    run: (call) => {
      const { server, session } = call
      const own = session.subscriptions?.shardChannels
      unsubscribe(call, 'sunsubscribe', own, shardCountOf, (name) => server.channels.unsubscribeShard(session, name))
    },
  },
  {
    ...pubsub,
    name: 'spublish',
    arity: 3,
    flags: ['pubsub', 'loading', 'stale', 'fast'],
    keys: [{ first: 1, last: 1, step: 1, flags: ['not_key'] }],
    since: '7.0.0',
    complexity: 'O(N) for N subscribers',
    summary: 'Publishes to a shard channel.',
    syntax: 'shardchannel message',
    difference: 'A client receives its own message after the reply.',
    run: (call) => publish(call, 'smessage', (name) => call.server.channels.shardReceivers(name)),
  },
  {
    name: 'pubsub',
    arity: -2,
    flags: [],
    group: 'pubsub',
    categories: [],
    since: '2.8.0',
    complexity: 'O(1)',
    summary: 'Inspects channels and subscriptions.',
    syntax: 'subcommand [argument ...]',
    subcommands: [...subcommands, helpCommand('pubsub', 'pubsub', subcommands)],
  },
]

function subscribe(call: Call, kind: string, add: (name: string) => void): void {
  const { arguments: args, reply, session } = call
  for (let index = 1; index < args.count; index++) {
    const name = latin1(args.bytes, args.start(index), args.end(index))
    add(name)
    replyChange(reply, kind, name, subscriptionCount(session))
  }
}

function unsubscribe(
  call: Call,
  kind: string,
  own: ReadonlySet<string> | undefined,
  count: (session: Session) => number,
  drop: (name: string) => void,
): void {
  const { arguments: args, reply, session } = call
  if (args.count === 1 && (own === undefined || own.size === 0)) {
    replyChange(reply, kind, undefined, count(session))
    return
  }
  const names: string[] = args.count === 1 ? [...(own ?? [])] : []
  for (let index = 1; index < args.count; index++) {
    names.push(latin1(args.bytes, args.start(index), args.end(index)))
  }
  for (const name of names) {
    drop(name)
    replyChange(reply, kind, name, count(session))
  }
}

/** The number of shard channels that a client subscribes to. */
function shardCountOf({ subscriptions }: Session): number {
  return subscriptions?.shardChannels.size ?? 0
}

function replyChange(reply: Reply, kind: string, name: string | undefined, count: number): void {
  reply.push(3)
  reply.bulkText(kind)
  if (name === undefined) reply.null()
  else replyName(reply, name)
  reply.integer(count)
}

function replyName(reply: Reply, name: string): void {
  const bytes = Buffer.from(name, 'latin1')
  reply.bulk(bytes, 0, bytes.length)
}

function publish(call: Call, kind: string, receiversOf: (channel: string) => readonly Receiver[]): void {
  const { arguments: args, reply, server } = call
  const channel = latin1(args.bytes, args.start(1), args.end(1))
  const receivers = receiversOf(channel)
  const remote = remoteOf(call)
  const elsewhere = kind === 'message' ? remote?.receiverCount(channel) : remote?.countOf('shardChannels', channel)
  reply.integer(receivers.length + (elsewhere ?? 0))
  const message = { kind, channel, message: args.copy(2) }
  if (receivers.length > 0 && !(call.isInTransaction && server.ordersMessages)) deliver(server, receivers, message)
  // A plain PUBLISH is routed to every worker. Inside a transaction or script it runs on only one, which must pass the
  // message on.
  if (call.isInTransaction) server.later(() => server.sendToOtherWorkers(message))
}

/** A command on a lane is one of several, whose replies the router adds up. */
function remoteOf(call: Call): RemoteSubscribers | undefined {
  const countsAll = call.isInTransaction || !(call.session.isLane || isOnWorkerPort(call))
  return countsAll ? call.server.remoteSubscribers : undefined
}

function namesOf(call: Call, kind: SubscriptionKind): Set<string> {
  return new Set([...call.server.channels.namesOf(kind), ...(remoteOf(call)?.namesOf(kind) ?? [])])
}

function listNames({ arguments: args, reply }: Call, all: Iterable<string>): void {
  const glob = args.count > 2 ? compileGlob(args.copy(2)) : undefined
  const names = [...all].filter((name) => {
    const bytes = Buffer.from(name, 'latin1')
    return glob?.matches(bytes, 0, bytes.length) ?? true
  })
  reply.array(names.length)
  for (const name of names) replyName(reply, name)
}

function countListeners(call: Call, kind: SubscriptionKind): void {
  const { arguments: args, reply, server } = call
  reply.array((args.count - 2) * 2)
  for (let index = 2; index < args.count; index++) {
    reply.bulk(args.bytes, args.start(index), args.end(index))
    const name = latin1(args.bytes, args.start(index), args.end(index))
    reply.integer(server.channels.countOf(kind, name) + (remoteOf(call)?.countOf(kind, name) ?? 0))
  }
}
