/** The functions exported to JavaScript, grouped by source file. native.c registers them. */
#ifndef ORBITKV_FUNCTIONS_H
#define ORBITKV_FUNCTIONS_H

#include <node_api.h>
#include <stdbool.h>
#include <stddef.h>

#define FUNCTION(name, callback) \
  { name, NULL, callback, NULL, NULL, NULL, napi_enumerable, NULL }

/* mapping.c */
/** Sets up the thread's memory accounting. Returns false if out of memory. */
bool prepare_mappings(napi_env env);
/** Creates the thread's `mappingFaults`. Returns NULL on failure. */
napi_value create_fault_count(napi_env env);
napi_value first_fault(napi_env env, napi_callback_info info);
napi_value map_file(napi_env env, napi_callback_info info);
napi_value map_file_shared(napi_env env, napi_callback_info info);
napi_value map_memory(napi_env env, napi_callback_info info);
napi_value unmap_file(napi_env env, napi_callback_info info);
napi_value advise(napi_env env, napi_callback_info info);
napi_value take_pages(napi_env env, napi_callback_info info);
napi_value discard_pages(napi_env env, napi_callback_info info);
napi_value resident_bytes(napi_env env, napi_callback_info info);
napi_value prefer_node(napi_env env, napi_callback_info info);
napi_value node_of(napi_env env, napi_callback_info info);

/* upkeep.c */
napi_value write_back(napi_env env, napi_callback_info info);
napi_value confirm_files(napi_env env, napi_callback_info info);
napi_value shrink_removed(napi_env env, napi_callback_info info);

/* file.c */
napi_value read_file(napi_env env, napi_callback_info info);
napi_value read_no_wait(napi_env env, napi_callback_info info);
/** Returns 0 or the errno value. */
int write_all(int fd, const uint8_t *source, size_t length, int64_t offset);
napi_value write_file(napi_env env, napi_callback_info info);
napi_value allocate_file(napi_env env, napi_callback_info info);
napi_value drop_cached(napi_env env, napi_callback_info info);
napi_value trim_allocator(napi_env env, napi_callback_info info);
napi_value lock_file(napi_env env, napi_callback_info info);
napi_value lock_directory(napi_env env, napi_callback_info info);
napi_value is_locked(napi_env env, napi_callback_info info);
napi_value unlock_file(napi_env env, napi_callback_info info);
napi_value duplicate_descriptor(napi_env env, napi_callback_info info);
napi_value descriptors_max(napi_env env, napi_callback_info info);
napi_value sync_data(napi_env env, napi_callback_info info);
napi_value sync_data_now(napi_env env, napi_callback_info info);

/* windows.c */
/** Finds the functions of Node in the host program. Nothing else may be called if it returns false. */
bool bind_imports(void);

/* reads.c */
/** Creates this event loop's thread pool for `read_async`, which receives it as callback data. NULL if there is none. */
struct read_pool *prepare_reads(napi_env env);
napi_value read_async(napi_env env, napi_callback_info info);
napi_value thread_disk_reads(napi_env env, napi_callback_info info);
napi_value is_resident(napi_env env, napi_callback_info info);

/* writes.c */
/** The pool that changes the files of a queue of this thread; NULL for queue 0, or once the loop is ending. */
struct pool *pool_of_queue(int queue);
napi_value start_writes(napi_env env, napi_callback_info info);
napi_value queue_write(napi_env env, napi_callback_info info);
napi_value writes_done(napi_env env, napi_callback_info info);
napi_value promise_write_job(napi_env env, napi_callback_info info);
napi_value wait_for_writes(napi_env env, napi_callback_info info);
napi_value wait_briefly_for_writes(napi_env env, napi_callback_info info);
napi_value take_write_error(napi_env env, napi_callback_info info);

/* direct.c */
napi_value direct_open(napi_env env, napi_callback_info info);
napi_value direct_write(napi_env env, napi_callback_info info);
napi_value direct_wait(napi_env env, napi_callback_info info);
napi_value direct_close(napi_env env, napi_callback_info info);

/* checksum.c */
napi_value checksum(napi_env env, napi_callback_info info);
napi_value checksum_by_tables(napi_env env, napi_callback_info info);
napi_value checksum_many(napi_env env, napi_callback_info info);

/* http2.c */
/** Returns an object with the HTTP/2 functions, or undefined if this process has no nghttp2. */
napi_value load_http2(napi_env env, napi_callback_info info);

/* sockets.c */
napi_value sockets_open(napi_env env, napi_callback_info info);
napi_value socket_add(napi_env env, napi_callback_info info);
napi_value socket_watch(napi_env env, napi_callback_info info);
napi_value socket_send(napi_env env, napi_callback_info info);
napi_value socket_end(napi_env env, napi_callback_info info);
napi_value socket_close(napi_env env, napi_callback_info info);

#endif
