/** Finds the nghttp2 that Node contains, or is linked to. Node for Windows exports none of it. */

#include "system.h"

#include "nghttp2.h"

struct nghttp2 nghttp2;

#ifdef _WIN32

bool nghttp2_ready(void) { return false; }

#else

#include <dlfcn.h>
#include <pthread.h>

static bool is_found;

/** Finds a function, which must be in the same executable or library as those before it: two versions would not mix. */
static void *find(const char *name, const void **home) {
  Dl_info found;
  void *function = dlsym(RTLD_DEFAULT, name);
  if (function == NULL || dladdr(function, &found) == 0) return NULL;
  if (*home == NULL) *home = found.dli_fbase;
  return found.dli_fbase == *home ? function : NULL;
}

static void find_all(void) {
  const void *home = NULL;
#define FIND(result, name, parameters)                     \
  *(void **)&nghttp2.name = find("nghttp2_" #name, &home); \
  if (nghttp2.name == NULL) return;
  NGHTTP2_FUNCTIONS(FIND)
  // A shared library may differ from the version that Node was built with. Only a shared one exports this function.
  const struct { int age, number; } *(*version)(int);
  *(void **)&version = find("nghttp2_version", &home);
  is_found = version == NULL || version(0)->number >> 16 == 1;
}

bool nghttp2_ready(void) {
  static pthread_once_t once = PTHREAD_ONCE_INIT;
  pthread_once(&once, find_all);
  return is_found;
}

#endif
