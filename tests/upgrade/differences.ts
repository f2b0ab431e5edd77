/** The accepted differences from the releases. A new baseline starts with empty lists. */

type Reasons = Readonly<Record<string, string>>

const zeroAmount = 'ClickHouse 18.16 stored an amount of over 20 digits as 0. The archive now refuses it.'
const noPriority =
  'An open order did not show its time priority, so matchers guessed it wrongly. It has one more field.'
const largerBundle = 'No result changes: the actor client is up to 3.2 KB larger, and the plain client 800 bytes.'
const slightlyLargerBundle = 'No result changes: the client is less than 700 bytes over the limit of the release.'

const newMethodOfClass = 'It is a new method of a class with private fields, which no program can implement.'

const contextOfRuns =
  'Only inside `defineActor` does a context also have the members of runs. Its result still takes the released context.'
const subtypeWithRuns = 'The result is a subtype of the released one, with `runs`.'

const mergeRunsAtOnce = '`merge` ran its function after it had returned, so that it need not block on a cold record.'

const dataOfHook =
  'A second type parameter names what `onOpen` loads. Its default, `unknown`, gives the released types.'

const anyBuffer =
  'Bytes that are read leave their kind of buffer open, so they take and give the types of every release.'

const since030: Reasons = {
  "tests/orders/clickhouse.test.ts: Debian's ClickHouse": zeroAmount,
  'tests/orders/clickhouse.test.ts: a table of version 1 stays readable and takes wide values, but does not sync':
    zeroAmount,
  'tests/orders/clickhouse.test.ts: a user who may not create tables is told what an administrator must run':
    zeroAmount,
  'tests/orders/clickhouse.test.ts: a replica that is behind is no mismatch': zeroAmount,
  'tests/orders/format.test.ts: version 1 opens whole': noPriority,
  'tests/orders/serve.test.ts: a sharded server over HTTP and gRPC': noPriority,
  'tests/orders/serve.test.ts: gRPC': noPriority,
  'tests/orders/serve.test.ts: the archive runs by itself, and depth reads the running server': noPriority,
  'tests/actors/format.test.ts: a state has the bytes that the format page shows, and a newer format is refused':
    'No result changes: the test took 3 for an unknown format, and actors-v3 now exists.',
  'tests/http/access.test.ts: a rate limit binds every interface':
    'A rate limit locked out an administrator, whose `connect()` failed. The limit still delays the calls that follow.',
  'tests/http/browser.test.ts: with all codecs, the bundle has under 23500 bytes compressed': largerBundle,
  'tests/http/browser.test.ts: with actors, the bundle has under 25000 bytes compressed': largerBundle,
  'tests/http/browser.test.ts: with everything, the bundle has under 25000 bytes compressed': largerBundle,
}

const since040: Reasons = {
  'apps/orbitkv/src/store.cold.test.ts: asynchronous calls on cold data read nothing from disk on the event loop':
    mergeRunsAtOnce,
  'tests/http/browser.test.ts: with all codecs, the bundle has under 23600 bytes compressed': slightlyLargerBundle,
  'tests/http/browser.test.ts: with actors, the bundle has under 25600 bytes compressed': slightlyLargerBundle,
  'tests/http/browser.test.ts: with everything, the bundle has under 27500 bytes compressed': slightlyLargerBundle,
}

/** For the commit of each release, its tests that fail now, each with the wrong result that it expected. */
export const correctedTests: Readonly<Record<string, Reasons>> = { '91957502': since030, f4e4ee6d: since040 }

/** Declarations that changed since the last release, by the start of their line in the report, each with the reason why no program breaks. */
export const changedDeclarations: Reasons = {
  'removed ActorDetails.running:': 'Each entry has one more optional member, the id of its run.',
  'removed Store.lead(0):': 'It has a third, optional parameter.',
  'required Router.callAtOnce': newMethodOfClass,
  'required ShardHost.callAtOnce': newMethodOfClass,
  'required ShardHost.narrowOwnership': newMethodOfClass,
  'removed UseActorOptions.onOpen()': dataOfHook,
  'removed orbitkv/react useActor(': dataOfHook,
  'removed ActorDefinition.on': contextOfRuns,
  'removed Methods:': contextOfRuns,
  'removed orbitkv/actors defineActor': contextOfRuns,
  'removed orbitkv/actors openActors()': subtypeWithRuns,
  'removed orbitkv/actors/testing testActors()': subtypeWithRuns,
  'removed orbitkv/client actorsOf()': subtypeWithRuns,
  'removed ReadBytes': anyBuffer,
  'removed Client.get': anyBuffer,
  'removed Client.history': anyBuffer,
  'removed Client.page': anyBuffer,
  'removed Client.range': anyBuffer,
  'removed Client.watch()': anyBuffer,
  'removed Reader.get': anyBuffer,
  'removed Reader.range': anyBuffer,
  'removed Snapshot.get': anyBuffer,
  'removed Snapshot.page': anyBuffer,
  'removed Snapshot.range': anyBuffer,
  'removed Transaction.get': anyBuffer,
  'removed Transaction.range': anyBuffer,
}
