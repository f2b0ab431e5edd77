/** `orbitkv/react`: hooks that keep an actor connection or a watch open while a component is mounted. */

import type { Actors, ActorType, EventOf, OutputOf, PublicReference, SubscribeOptions } from '@orbitkv/actors/types'
import type { StreamStatus, Watch } from '@orbitkv/client'
import { useEffect, useRef, useState } from 'react'

export interface StreamState {
  readonly status: StreamStatus
  /** Why the stream is not connected, if it failed. */
  readonly error: unknown
}

export interface UseActorOptions<Type extends ActorType> {
  /**
   * Loads what the component shows. It runs when the connection opens, and again if events were missed because they are
   * no longer kept. Events wait until it has finished, and may repeat what it loaded.
   */
  readonly onOpen?: (actor: PublicReference<Type>) => unknown
  readonly onEvent?: (event: EventOf<Type>) => void
  readonly onOutput?: SubscribeOptions<OutputOf<Type>>['onOutput']
}

export interface ActorState<Type extends ActorType> extends StreamState {
  /** Calls the actor through the connection. Undefined until the connection first opens. */
  readonly actor: PublicReference<Type> | undefined
}

export interface UseWatchOptions<Change> {
  /** Like `onOpen` of `useActor`. */
  readonly onOpen?: () => unknown
  readonly onChange: (change: Change) => void
}

type OnStatus = (status: StreamStatus, error?: unknown) => void

interface Handlers<Stream, Item> {
  open(onStatus: OnStatus): Stream
  onOpen(stream: Stream): unknown
  onItem(item: Item): void
}

const connecting = { status: 'connecting', error: undefined, stream: undefined } as const
const missedEvents = ['actors.events_expired', 'engine.compacted']
const outages = ['client.timeout', 'client.connection_lost', 'client.bad_reply']
const reopenMsMin = 100
const reopenMsMax = 5000

/** Connects to an actor. `actors` must keep its identity between renders; the callbacks need not. */
export function useActor<Type extends ActorType>(
  actors: Actors,
  type: Type['name'],
  id: string,
  options: UseActorOptions<Type> = {},
): ActorState<Type> {
  const latest = useLatest(options)
  const wantsOutput = options.onOutput !== undefined
  const { status, error, stream } = useStream([actors, type, id, wantsOutput], {
    open: (onStatus: OnStatus) =>
      actors.connect<Type>(type, id, {
        onStatus,
        onOutput: wantsOutput ? (data, info) => latest.current.onOutput?.(data, info) : undefined,
      }),
    onOpen: ({ actor }) => options.onOpen?.(actor),
    onItem: (event: EventOf<Type>) => options.onEvent?.(event),
  })
  return { actor: stream?.actor, status, error }
}

/** Watches a client or a typed keyspace, which must keep its identity between renders. `range` is compared by value. */
export function useWatch<Range, Change>(
  source: { watch(options?: Range): Watch<Change> },
  range: NoInfer<Range>,
  { onOpen, onChange }: UseWatchOptions<Change>,
): StreamState {
  const rangeText = JSON.stringify(range, (_, part) => (typeof part === 'bigint' ? `${part}n` : part))
  const { status, error } = useStream([source, rangeText], {
    open: (onStatus: OnStatus) => source.watch({ ...range, onStatus }),
    onOpen: () => onOpen?.(),
    onItem: onChange,
  })
  return { status, error }
}

function useStream<Stream extends Watch<Item>, Item>(
  identity: readonly unknown[],
  handlers: Handlers<Stream, Item>,
): StreamState & { readonly stream: Stream | undefined } {
  const latest = useLatest(handlers)
  const [state, setState] = useState<StreamState & { stream: Stream | undefined; identity: readonly unknown[] }>()
  useEffect(() => {
    let isMounted = true
    let stream: Stream | undefined
    let opened: Stream | undefined
    let failures = 0
    let timer: ReturnType<typeof setTimeout> | undefined
    const onStatus: OnStatus = (status, error) => {
      if (status === 'connected') opened = stream
      if (isMounted) setState({ status, error, stream: opened, identity })
    }
    async function follow(): Promise<void> {
      // `follow` reports the end itself, since it may open another stream.
      stream = latest.current.open((status, error) => status !== 'closed' && onStatus(status, error))
      await stream.ready
      if (isMounted) await latest.current.onOpen(stream)
      failures = 0
      for await (const item of stream) if (isMounted) latest.current.onItem(item)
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
      clearTimeout(timer)
      stream?.close()
      setState(undefined)
    }
    // biome-ignore lint/correctness/useExhaustiveDependencies: the caller lists what identifies the stream.
  }, identity)
  // The first render with another identity must not return the previous stream.
  return state?.identity.every((part, index) => part === identity[index]) ? state : connecting
}

/** A stream that has been open starts afresh after it has missed events, or if an outage has interrupted its `onOpen`. */
function isReasonToReopen(error: unknown): boolean {
  const { code, retry } = Object(error)
  return missedEvents.includes(code) || outages.includes(code) || retry === 'later' || retry === 'now'
}

function useLatest<Value>(value: Value): { readonly current: Value } {
  const latest = useRef(value)
  useEffect(() => {
    latest.current = value
  })
  return latest
}
