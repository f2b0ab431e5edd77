/** `orbitkv/react`: hooks that keep an actor connection or a watch open while a component is mounted. */

import type { Actors, ActorType, EventOf, OutputOf, PublicReference, SubscribeOptions } from '@orbitkv/actors/types'
import type { StreamStatus, Watch } from '@orbitkv/client'
import type { OrbitKeyspace } from '@orbitkv/store/database'
import type { KeyspaceChange, KeyspaceWatchOptions } from '@orbitkv/store/typed-codec'
import * as React from 'react'

const { version } = React
if (Number.parseInt(version, 10) < 18) throw new Error(`orbitkv/react needs React 18 or later, but found ${version}`)

export interface StreamState {
  readonly status: StreamStatus
  /** Why the stream is not connected, if it failed. */
  readonly error: unknown
}

export interface UseActorOptions<Type extends ActorType, Data = unknown> {
  /** If false, there is no connection, and the status is `closed`. Default: true. */
  readonly enabled?: boolean | undefined
  /**
   * Loads what the component shows. It runs when the connection opens, and again if events were missed because they are
   * no longer kept. Events wait until it has finished, and `reduce` skips those that its calls have seen. Its result becomes `data`. It
   * also runs again if it ends late for an earlier id, since it may then have set state to that actor's values.
   */
  readonly onOpen?: (actor: PublicReference<Type>) => Data | PromiseLike<Data>
  /** Returns `data` as it is after an event. */
  readonly reduce?: (data: NoInfer<Data>, event: EventOf<Type>) => NoInfer<Data>
  readonly onEvent?: (event: EventOf<Type>) => void
  readonly onOutput?: SubscribeOptions<OutputOf<Type>>['onOutput']
  /** With `start`, `onOutput` first gets what the methods in progress have streamed so far. */
  readonly outputFrom?: SubscribeOptions['outputFrom']
}

export interface ActorState<Type extends ActorType, Data = unknown> extends StreamState {
  /** What `onOpen` has loaded for this actor, changed by `reduce`. It is never that of an earlier id. */
  readonly data?: Data | undefined
  /** Calls the actor through the connection. Undefined until the connection first opens. */
  readonly actor: PublicReference<Type> | undefined
}

export interface UseWatchOptions<Change> {
  /** Like `enabled` of `useActor`. */
  readonly enabled?: boolean | undefined
  /** Like `onOpen` of `useActor`. */
  readonly onOpen?: () => unknown
  readonly onChange: (change: Change) => void
}

type OnStatus = (status: StreamStatus, error?: unknown) => void

interface Handlers<Stream, Item> {
  open(onStatus: OnStatus, isCurrent: () => boolean): Stream
  /** These return the stream's data. */
  onOpen(stream: Stream): unknown
  onItem(item: Item, data: unknown, stream: Stream): unknown
}

type Shown<Stream> = StreamState & { readonly stream: Stream | undefined; readonly data?: unknown }

const connecting = { status: 'connecting', error: undefined, stream: undefined } as const
const disabled = { ...connecting, status: 'closed' } as const
const missedEvents = ['actors.events_expired', 'engine.compacted']
const outages = ['client.timeout', 'client.connection_lost', 'client.bad_reply']
const reopenMsMin = 100
const reopenMsMax = 5000

/** Connects to an actor. `actors` must keep its identity between renders; the callbacks need not. */
export function useActor<Type extends ActorType, Data = unknown>(
  actors: Actors,
  type: Type['name'],
  id: string,
  options: UseActorOptions<Type, Data> = {},
): ActorState<Type, Data> {
  const latest = useLatest(options)
  const wantsOutput = options.onOutput !== undefined
  const { enabled = true, outputFrom, onOpen, onEvent, reduce } = options
  /** For each connection, the position of the last event that all calls of its `onOpen` have seen. */
  const [positions] = hooks().useState(() => new WeakMap<object, number>())
  const { status, error, stream, data } = useStream([actors, type, id, wantsOutput], enabled, {
    open: (onStatus: OnStatus, isCurrent: () => boolean) =>
      actors.connect<Type>(type, id, {
        onStatus,
        onOutput: wantsOutput ? (data, info) => isCurrent() && latest.current.onOutput?.(data, info) : undefined,
        outputFrom,
      }),
    async onOpen(connection) {
      const seen: number[] = []
      const loaded = await onOpen?.(connection.positioned?.((id) => seen.push(Number(id))) ?? connection.actor)
      positions.set(connection, seen.length === 0 ? -1 : Math.min(...seen))
      return loaded
    },
    onItem(event: EventOf<Type>, loaded, connection) {
      onEvent?.(event)
      return reduce === undefined || Number(event.id) <= positions.get(connection)!
        ? loaded
        : reduce(loaded as Data, event)
    },
  })
  return { actor: stream?.actor, status, error, data: data as Data | undefined }
}

/** Watches a client or a typed keyspace, which must keep its identity between renders. `range` is compared by value. */
export function useWatch<Value, Key>(
  source: Pick<OrbitKeyspace<Value, Key>, 'watch' | '~sealed'>,
  range: NoInfer<KeyspaceWatchOptions<Key>>,
  options: UseWatchOptions<KeyspaceChange<Key, Value>>,
): StreamState
export function useWatch<Range, Change>(
  source: { watch(options?: Range): Watch<Change> },
  range: NoInfer<Range>,
  options: UseWatchOptions<Change>,
): StreamState
export function useWatch<Change>(
  source: { watch(options?: object): unknown },
  range: object,
  { enabled = true, onOpen, onChange }: UseWatchOptions<Change>,
): StreamState {
  const rangeText = JSON.stringify(range, (_, part) => (typeof part === 'bigint' ? `${part}n` : part))
  const { status, error } = useStream([source, rangeText], enabled, {
    open: (onStatus: OnStatus) => source.watch({ ...range, onStatus }) as Watch<Change>,
    onOpen: async () => void (await onOpen?.()),
    onItem: (change: Change) => void onChange(change),
  })
  return { status, error }
}

function useStream<Stream extends Watch<Item>, Item>(
  inputs: readonly unknown[],
  isEnabled: boolean,
  handlers: Handlers<Stream, Item>,
): Shown<Stream> {
  const { useEffect, useRef, useState } = hooks()
  const identity = [...inputs, isEnabled]
  const latest = useLatest(handlers)
  const [state, setState] = useState<Shown<Stream> & { identity: readonly unknown[] }>()
  /** Runs `onOpen` again for the current stream. It is unset until that has loaded. */
  const reload = useRef<(() => void) | undefined>(undefined)
  useEffect(() => {
    if (!isEnabled) return undefined
    let isMounted = true
    const isCurrent = (): boolean => isMounted
    let shown: Shown<Stream> = connecting
    let stream: Stream | undefined
    let opened: Stream | undefined
    let failures = 0
    let reloading: Promise<void> | undefined
    let timer: ReturnType<typeof setTimeout> | undefined
    const show = (change: Partial<Shown<Stream>>): void => {
      shown = { ...shown, ...change }
      if (isMounted) setState({ ...shown, identity })
    }
    const showData = (data: unknown): unknown => data === shown.data || show({ data })
    const onStatus: OnStatus = (status, error) => {
      if (status === 'connected') opened = stream
      show({ status, error, stream: opened })
    }
    async function load(from: Stream): Promise<void> {
      reload.current = undefined as (() => void) | undefined
      showData(await latest.current.onOpen(from))
      if (isMounted) {
        reload.current = () => {
          if (from === stream && shown.status !== 'closed')
            reloading = load(from).catch((error: unknown) => show({ error }))
        }
      } else reload.current?.()
    }
    async function follow(): Promise<void> {
      // `follow` reports the end itself, since it may open another stream.
      stream = latest.current.open((status, error) => status !== 'closed' && onStatus(status, error), isCurrent)
      await stream.ready
      if (isMounted) await load(stream)
      failures = 0
      for await (const item of stream) {
        await reloading
        if (isMounted) showData(latest.current.onItem(item, shown.data, stream))
      }
      onStatus('closed')
    }
    function onFailure(error: unknown): void {
      const reopens = stream === opened && isReasonToReopen(error)
      stream?.close()
      onStatus(reopens ? 'reconnecting' : 'closed', error)
      if (!reopens || !isMounted) return
      if (failures++ === 0) start()
      else timer = setTimeout(start, Math.min(reopenMsMin * 2 ** failures, reopenMsMax) * Math.random())
    }
    const start = (): void => void follow().catch(onFailure)
    start()
    return () => {
      isMounted = false
      reload.current = undefined
      clearTimeout(timer)
      stream?.close()
      setState(undefined)
    }
  }, identity)
  if (!isEnabled) return disabled
  // The first render with another identity must not return the previous stream.
  return state?.identity.every((part, index) => part === identity[index]) ? state : connecting
}

/** A stream that has been open starts afresh after it has missed events, or if an outage has interrupted its `onOpen`. */
function isReasonToReopen(error: unknown): boolean {
  const { code, retry } = Object(error)
  return missedEvents.includes(code) || outages.includes(code) || retry === 'later' || retry === 'now'
}

function useLatest<Value>(value: Value): { readonly current: Value } {
  const { useEffect, useRef } = hooks()
  const latest = useRef(value)
  useEffect(() => {
    latest.current = value
  })
  return latest
}

/** What these hooks do on a server, which renders once and runs no effect. */
const serverHooks = {
  useEffect() {},
  useRef: (current: unknown) => ({ current }),
  useState: () => [undefined, () => {}],
} as unknown as typeof React

/**
 * Next.js renders on the server with its own copy of React, while an external package gets the installed one. That copy
 * then has no dispatcher, and its hooks would log an error and throw.
 */
function hooks(): Pick<typeof React, 'useEffect' | 'useRef' | 'useState'> {
  if ('window' in globalThis) return React
  const {
    __CLIENT_INTERNALS_DO_NOT_USE_OR_WARN_USERS_THEY_CANNOT_UPGRADE: ofReact19,
    __SECRET_INTERNALS_DO_NOT_USE_OR_YOU_WILL_BE_FIRED: ofReact18,
  } = Object(React)
  return ofReact19?.H === null || ofReact18?.ReactCurrentDispatcher?.current === null ? serverHooks : React
}
