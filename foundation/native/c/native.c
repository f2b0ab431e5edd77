/**
 * The addon's entry point, using Node-API version 9. src/index.ts has the types and documentation of its functions.
 *
 * It may be loaded in any number of workers. All state is per thread (mapping.c, pool.c), except for the CRC-32C tables,
 * the handler of SIGBUS (faults.c) and the function pointers to libuv (sockets.c) and nghttp2.
 */

#include "arguments.h"
#include "crc32c.h"
#include "faults.h"
#include "functions.h"
#include "pool.h"

static napi_value reclaim_bus_errors(napi_env env, napi_callback_info info) {
  (void)env;
  (void)info;
  reclaim_faults();
  return NULL;
}

NAPI_MODULE_INIT() {
  if (!bind_imports()) return NULL;
  crc32c_prepare();
  struct pool *syncs = create_pool(env, "orbit-sync", POOL_THREADS_MAX);
  if (syncs == NULL || !prepare_mappings(env)) {
    throw_internal(env, "no memory to load the addon");
    return NULL;
  }
  napi_value implementation, fault_count = create_fault_count(env);
  if (fault_count == NULL) return NULL;
  if (napi_create_string_utf8(env, crc32c_implementation, NAPI_AUTO_LENGTH, &implementation) != napi_ok) return NULL;
  const napi_property_descriptor properties[] = {
      FUNCTION("map", map_file),
      FUNCTION("mapShared", map_file_shared),
      FUNCTION("mapMemory", map_memory),
      FUNCTION("unmap", unmap_file),
      FUNCTION("firstFault", first_fault),
      FUNCTION("reclaimBusErrors", reclaim_bus_errors),
      {"mappingFaults", NULL, NULL, NULL, NULL, fault_count, napi_enumerable, NULL},
      FUNCTION("advise", advise),
      FUNCTION("takePages", take_pages),
      FUNCTION("discardPages", discard_pages),
      {"trimAllocator", NULL, trim_allocator, NULL, NULL, NULL, napi_enumerable, syncs},
      FUNCTION("residentBytes", resident_bytes),
      FUNCTION("preferNode", prefer_node),
      FUNCTION("nodeOf", node_of),
      FUNCTION("read", read_file),
      FUNCTION("readNoWait", read_no_wait),
      {"readAsync", NULL, read_async, NULL, NULL, NULL, napi_enumerable, prepare_reads(env)},
      FUNCTION("threadDiskReads", thread_disk_reads),
      FUNCTION("isResident", is_resident),
      FUNCTION("write", write_file),
      {"fdatasync", NULL, sync_data, NULL, NULL, NULL, napi_enumerable, syncs},
      FUNCTION("fdatasyncNow", sync_data_now),
#ifdef __linux__
      FUNCTION("startWrites", start_writes),
      FUNCTION("queueWrite", queue_write),
      FUNCTION("writesDone", writes_done),
      FUNCTION("promiseJob", promise_write_job),
      FUNCTION("waitForWrites", wait_for_writes),
      FUNCTION("waitBrieflyForWrites", wait_briefly_for_writes),
      FUNCTION("takeWriteError", take_write_error),
#endif
      FUNCTION("directOpen", direct_open),
      FUNCTION("directWrite", direct_write),
      FUNCTION("directWait", direct_wait),
      FUNCTION("directClose", direct_close),
      FUNCTION("fallocate", allocate_file),
      {"writeBack", NULL, write_back, NULL, NULL, NULL, napi_enumerable, syncs},
      {"confirmFiles", NULL, confirm_files, NULL, NULL, NULL, napi_enumerable, syncs},
      {"shrinkRemoved", NULL, shrink_removed, NULL, NULL, NULL, napi_enumerable, syncs},
      {"dropCached", NULL, drop_cached, NULL, NULL, NULL, napi_enumerable, syncs},
      FUNCTION("lock", lock_file),
      FUNCTION("lockDirectory", lock_directory),
      FUNCTION("isLocked", is_locked),
      FUNCTION("unlock", unlock_file),
      FUNCTION("duplicate", duplicate_descriptor),
      FUNCTION("descriptorsMax", descriptors_max),
      FUNCTION("crc32c", checksum),
      FUNCTION("crc32cTables", checksum_by_tables),
      FUNCTION("crc32cMany", checksum_many),
      FUNCTION("socketsOpen", sockets_open),
      FUNCTION("socketAdd", socket_add),
      FUNCTION("socketWatch", socket_watch),
      FUNCTION("socketSend", socket_send),
      FUNCTION("socketEnd", socket_end),
      FUNCTION("socketClose", socket_close),
      FUNCTION("loadHttp2", load_http2),
      {"crc32cWay", NULL, NULL, NULL, NULL, implementation, napi_enumerable, NULL},
  };
  if (napi_define_properties(env, exports, sizeof properties / sizeof *properties, properties) != napi_ok) return NULL;
  return exports;
}
