/** `npm run test:upgrade [-- COMMIT or CHECKOUT]`: the programs and the stored data of a release work with this code. */

// One after the other: a test that is declared while behaviour.ts runs the release's tests would join that inner run.
await import('./stored-data.ts')
await import('./compare.ts')
await import('./behaviour.ts')
