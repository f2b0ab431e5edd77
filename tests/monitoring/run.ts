/** `npm run test:alerts`: causes the condition of every alert, on a single server and on a cluster. */

process.env.TEST_ALERTS = '1'
await import('./server-problems.test.ts')
await import('./cluster-problems.ts')

export {}
