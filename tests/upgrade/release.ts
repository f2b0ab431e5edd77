/** The release that `npm run test:upgrade` compares with: the last one, or the commit or checkout on its command line. */

import { checkoutOf, lastRelease } from './checkouts.ts'

export const releaseName: string = process.argv[2] ?? lastRelease

/** The release's checkout. */
export const release: string = checkoutOf(releaseName)
