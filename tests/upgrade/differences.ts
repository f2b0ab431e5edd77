/** The accepted differences from the last release. Both lists are emptied when a new release becomes the baseline. */

/** Tests of the release that fail now, each with the wrong result that it expected. */
export const correctedTests: Readonly<Record<string, string>> = {}

/** Declarations that changed, by the start of their line in the report, each with the reason why no program breaks. */
export const changedDeclarations: Readonly<Record<string, string>> = {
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
