/** `npm run test:compare`: generated programs behave as on earlier releases. */

await import('./stores/compare.ts')
await import('./runs.ts')
