/** The accepted differences from the last release. Both lists are emptied when a new release becomes the baseline. */

/** Tests of the release that fail now, each with the wrong result that it expected. */
export const correctedTests: Readonly<Record<string, string>> = {}

/** Declarations that changed, by the start of their line in the report, each with the reason why no program breaks. */
export const changedDeclarations: Readonly<Record<string, string>> = {}
