/** The accepted differences from the last release. Both lists are emptied when a new release becomes the baseline. */

/** Tests of the release that fail now, each with the wrong result that it expected. */
export const correctedTests: Readonly<Record<string, string>> = {}

/** Declarations that changed, by the start of their line in the report, each with the reason why no program breaks. */
export const changedDeclarations: Readonly<Record<string, string>> = {
  'removed ConnectOptions.tls: TlsOptions': "The option takes a wider type, which also accepts Node's own TLS options.",
  'removed StateCheck': 'This check refused generic actor definitions, which are valid.',
  'removed Unusable': 'It was the message of `StateCheck`.',
  'removed orbitkv/actors defineActor(): Literals<Name,': 'The new type parameter in its place defaults to `Name`.',
  'required Views.scan': 'No entry point exports `Views`, so only the library can make one.',
}
