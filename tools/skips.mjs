// @ts-check
/** Reports the tests that a run has skipped, and knows which skips continuous integration accepts. */

/** @typedef {{ file: string, reason: string }} Skip */

/** A skip for any other reason, such as a missing program, fails a run with CI=true. */
const expectedReasons = [
  // The test does not apply to this implementation of a contract.
  /^the engine lacks |^needs the simulated disk|^this network has no half-close|^this disk does not page out/,
  // A longer run has the test.
  /^npm run \S+ runs it$|^slow: set /,
  // The pass without the addon has the test.
  /^only without the addon$/,
  // The data or the package is too large to keep or install.
  /is not there$|^there are no traces beside the repository|^chdb is not installed/,
  // The completion scripts of these shells are checked where a developer has them.
  /^(fish|zsh) is not installed/,
  // The machine's kernel, file system or privileges decide.
  /\broot\b|^mounting is not allowed|file system|^this system |ext4 or XFS|^this Node version lacks|^needs Node 18 or 20/,
]
/** Expected only in the pass that turns the addon off. */
const needsAddon = /\baddon\b|ORBIT_NATIVE=0/

/** @param {readonly Skip[]} skips @param {{ hasAddon: boolean }} pass */
export function unexpectedSkips(skips, { hasAddon }) {
  const expected = hasAddon ? expectedReasons : [...expectedReasons, needsAddon]
  return skips.filter(({ reason }) => !expected.some((pattern) => pattern.test(reason)))
}

/** One line for each reason, with its count and first files. @param {readonly Skip[]} skips @param {string} label */
export function describeSkips(skips, label) {
  return [...new Set(skips.map(({ reason }) => reason))].sort().map((reason) => {
    const skipped = skips.filter((skip) => skip.reason === reason)
    const files = [...new Set(skipped.map(({ file }) => file))]
    const more = files.length > 2 ? ` and ${files.length - 2} more` : ''
    return `${label}: ${skipped.length} in ${files.slice(0, 2).join(', ')}${more}: ${reason}`
  })
}
