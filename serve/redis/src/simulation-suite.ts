/** The simulated servers and random commands, for the tests of other packages. */

export { RandomCommands } from './server/random-commands-suite.ts'
export { startTestServer } from './server/server-suite.ts'
export { startTestWorkers } from './workers/workers-suite.ts'
