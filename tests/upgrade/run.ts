/** `npm run test:upgrade [-- COMMIT or CHECKOUT]`: the stored data of a release, and the last release's manual, work with this code. */

await import('./stored-data.ts')
await import('./old-clusters.ts')
await import('./runs.ts')
await import('./users.ts')
await import('./manual/programs.ts')
