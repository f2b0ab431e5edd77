/** All examples, for `orbit serve --actors examples/actors/index.ts`. */

export { Cart } from './cart.ts'
export { Room } from './chat.ts'
export { Account, Transfer } from './transfer.ts'
