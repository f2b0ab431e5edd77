// @ts-check
/**
 * Puts test files and their imports into Node's compile cache without running them. Their paths are the lines of
 * the standard input.
 *
 * A process that meets one uncached TypeScript file must load and warm up the type stripper, which takes a tenth of a
 * second. On a new checkout every test process would do so for its own file.
 */

import { text } from 'node:stream/consumers'
import { pathToFileURL } from 'node:url'

const imports = (await text(process.stdin))
  .split('\n')
  .map((path) => `import ${JSON.stringify(pathToFileURL(path).href)}`)
// Node compiles every module of a graph before it links them, and runs none if linking fails.
const source = [...imports, "import { missing } from 'node:url'"].join('\n')
await import(`data:text/javascript,${encodeURIComponent(source)}`).catch(() => undefined)
