/** `npm run test:upgrade [-- COMMIT or CHECKOUT]`: the programs and the stored data of a release work with this code. */

import './stored-data.ts'
import './behaviour.ts'
