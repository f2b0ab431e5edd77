/** gRPC: typed messages, a server with a JSON gateway, and a small client. */

export { type ClientStream, GrpcClient } from './client.ts'
export {
  bool,
  bytes,
  enumeration,
  type Field,
  int53,
  int64,
  optional,
  repeated,
  string,
  uint32,
  uint64,
} from './fields.ts'
export { FrameReader, frame } from './framing.ts'
export { healthCheck, healthRoutes } from './health.ts'
export { type Infer, type Init, type Message, message, nested } from './message.ts'
export { PagedResponse, Pages, type WithPages } from './paged.ts'
export {
  bidiStream,
  type Call,
  type CallObserver,
  type Method,
  type Peer,
  type Route,
  reserveReply,
  type StreamCall,
  serverStream,
  unary,
} from './route.ts'
export { GrpcServer, type GrpcServerOptions, type Http2Implementation, type Probe, type ProbeReply } from './server.ts'
export { GrpcError, isServerStatus, status, toGrpcError } from './status.ts'
