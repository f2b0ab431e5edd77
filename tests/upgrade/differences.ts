/** The accepted differences from the last release. Both lists are emptied when a new release becomes the baseline. */

const zeroAmount = 'ClickHouse 18.16 stored an amount of over 20 digits as 0. The archive now refuses it.'
const noPriority =
  'An open order did not show its time priority, so matchers guessed it wrongly. It has one more field.'
const largerBundle = 'No result changes: the actor client is up to 2 KB larger, and the plain client 100 bytes.'

/** Tests of the release that fail now, each with the wrong result that it expected. */
export const correctedTests: Readonly<Record<string, string>> = {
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

/** Declarations that changed, by the start of their line in the report, each with the reason why no program breaks. */
export const changedDeclarations: Readonly<Record<string, string>> = {
  'removed Service.sweep()': 'A step may also yield the promise of a load. A sweep that yields nothing still fits.',
  'removed ConnectOptions.tls: TlsOptions': "The option takes a wider type, which also accepts Node's own TLS options.",
  ...Object.fromEntries(
    [
      'Client.get',
      'Client.history',
      'Client.page',
      'Client.range',
      'Client.watch()',
      'Reader.get',
      'Reader.range',
      'Snapshot.get',
      'Snapshot.page',
      'Snapshot.range',
      'Transaction.get',
      'Transaction.range',
    ].map((name) => [`removed ${name}`, 'It returns a subtype: bytes that are in an ArrayBuffer.']),
  ),
  'removed Page.entries': 'Its new type parameter defaults to the old type.',
  'removed WatchChange': 'Its new type parameter defaults to the old type.',
  'removed Api.subscribe(2)': 'The options have more optional members.',
  'required ApiCall.runAttempt<0>': 'It is a type parameter of a new, optional member.',
  'removed DefinitionCheck:': 'The check now also accepts bytes.',
  'removed MaybeUnstorable:': 'The check now also accepts bytes.',
  'removed UnstorableInMethods:': 'The check now also accepts bytes.',
  'removed StateCheck': 'This check refused generic actor definitions, which are valid.',
  'removed Unusable': 'It was the message of `StateCheck`.',
  'removed orbitkv/actors defineActor(): Literals<Name,': 'The new type parameter in its place defaults to `Name`.',
  'required Views.scan': 'No entry point exports `Views`, so only the library can make one.',
}
