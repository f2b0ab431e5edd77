// @ts-check
/**
 * Loaded before each test file by run-files.mjs. A file reports through a pipe, and its forced exit would drop what the pipe had
 * no room for: so writes wait for room. Node documents no way to ask for that; run-files.mjs fails a report that is not whole.
 */

Reflect.get(process.stdout, '_handle')?.setBlocking(true)

// Tests hand their flags on to processes that they start.
process.execArgv = process.execArgv.filter((flag) => !flag.endsWith(import.meta.url))
