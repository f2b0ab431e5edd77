/** The order store over gRPC and HTTP, and its remote client. */

export { connectOrders, type RemoteOrders } from './client/remote-orders.ts'
export type { ConnectOptions } from './client/channel.ts'
export { listenOrders, type OrdersListenerOptions } from './grpc.ts'
export { ordersRoutes } from './http/index.ts'
export { ordersMethods } from './messages.ts'
export type { OrdersApi } from './session.ts'
