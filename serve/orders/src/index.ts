/** The order store over gRPC and HTTP, and its remote client. */

export { connectOrders } from './client/remote-orders.ts'
export { listenOrders } from './grpc.ts'
export { ordersRoutes } from './http/index.ts'
export { ordersMethods } from './messages.ts'
