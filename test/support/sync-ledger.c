/*
 * Preloaded into a process (LD_PRELOAD), notes in what order its files are written, synced, renamed and removed. A line
 * of the ledger is one write to a file opened for appending, so lines of all threads, and of the process itself, stand
 * in the order in which they happened.
 *
 *   open PATH | flush PATH SIZE | sync PATH SIZE | syncdir PATH | rename OLD NEW | unlink PATH | fail CALL PATH
 *   overwrite PATH START END SIZE OLD | written PATH START END
 *
 * SIZE of a sync is what the file held before the call: the bytes that the call has made durable.
 * The journal and the files of values are written at positions: "overwrite" comes first, with the size of the file and the bytes
 * that were there (hex, without zeros at the end); "written" follows if the descriptor makes writes durable by itself.
 *
 * SYNC_LEDGER       file of the ledger
 * SYNC_LEDGER_DIR   only paths that begin with this are noted
 * SYNC_LEDGER_GRAVE directory that keeps a link to every removed log
 * SYNC_LEDGER_FAIL  "fdatasync:12" or "flush:12": this call on a log fails, once, with EIO or ENOSPC
 * SYNC_LEDGER_KILL  the process dies by SIGKILL right after the line of this number
 * SYNC_LEDGER_TROUBLE while a file of this name and ".fdatasync" or ".flush" exists, every such call fails; with ".slow",
 *                   every sync of a log waits first, and is noted as a failure of the call "slow"; with ".slow-database" the
 *                   same, but writes to the journal and the files of values do not wait; with ".hang", every sync and every such
 *                   write waits until the mark is gone
 */
#define _GNU_SOURCE
#include <dlfcn.h>
#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <signal.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#define SLOW_US 200000
#define HANG_POLL_US 20000
#define REAL(result, name, ...) static result (*real)(__VA_ARGS__); if (!real) *(void **)&real = dlsym(RTLD_NEXT, name)

static void note(const char *format, ...) {
  static int ledger = -1;
  char *line;
  const char *file = getenv("SYNC_LEDGER");
  va_list args;
  if (ledger < 0 && (file == NULL || (ledger = open(file, O_WRONLY | O_CREAT | O_APPEND | O_CLOEXEC, 0600)) < 0)) return;
  va_start(args, format);
  int length = vasprintf(&line, format, args);
  va_end(args);
  if (length < 0 || write(ledger, line, (size_t)length) != length) abort();
  free(line);
  static int lines;
  const char *last = getenv("SYNC_LEDGER_KILL");
  if (__atomic_add_fetch(&lines, 1, __ATOMIC_SEQ_CST) == (last == NULL ? -1 : atoi(last))) kill(getpid(), SIGKILL);
}

static int watched(const char *path) {
  const char *dir = getenv("SYNC_LEDGER_DIR");
  return dir != NULL && path != NULL && strncmp(path, dir, strlen(dir)) == 0;
}

static int has_extension(const char *path, const char *extension) {
  const char *dot = strrchr(path, '.');
  return dot != NULL && strcmp(dot, extension) == 0;
}

static int is_log(const char *path) {
  return has_extension(path, ".log");
}

/* The watched path behind a descriptor, or 0. */
static int path_of(int fd, char *path) {
  char link[64];
  snprintf(link, sizeof link, "/proc/self/fd/%d", fd);
  ssize_t length = readlink(link, path, PATH_MAX - 1);
  if (length < 0) return 0;
  path[length] = 0;
  return watched(path);
}

static int is_marked(const char *call) {
  char mark[PATH_MAX];
  const char *stem = getenv("SYNC_LEDGER_TROUBLE");
  return stem != NULL && snprintf(mark, sizeof mark, "%s.%s", stem, call) >= 0 && access(mark, F_OK) == 0;
}

static int troubled(const char *call, const char *path) {
  if (!is_marked(call)) return 0;
  note("fail %s %s\n", call, path);
  return 1;
}

static void hang_while_marked(const char *path) {
  if (!troubled("hang", path)) return;
  while (is_marked("hang")) usleep(HANG_POLL_US);
}

/* Whether this is the call that was chosen to fail. */
static int fails(const char *call, const char *path) {
  static int flushes, syncs;
  const char *spec = getenv("SYNC_LEDGER_FAIL");
  size_t length = strlen(call);
  if (troubled(call, path)) return 1;
  if (!is_log(path)) return 0;
  int number = __atomic_add_fetch(call[0] == 'f' && call[1] == 'l' ? &flushes : &syncs, 1, __ATOMIC_SEQ_CST);
  if (spec == NULL || strncmp(spec, call, length) != 0 || spec[length] != ':' || atoi(spec + length + 1) != number) return 0;
  note("fail %s %s\n", call, path);
  return 1;
}

static int synced(int fd, int (*real)(int)) {
  char path[PATH_MAX];
  struct stat before;
  if (!path_of(fd, path) || fstat(fd, &before) != 0) return real(fd);
  if (fails("fdatasync", path)) {
    errno = EIO;
    return -1;
  }
  hang_while_marked(path);
  if (is_log(path) && (troubled("slow", path) || troubled("slow-database", path))) usleep(SLOW_US);
  int result = real(fd);
  if (result == 0 && S_ISDIR(before.st_mode)) note("syncdir %s\n", path);
  else if (result == 0) note("sync %s %lld\n", path, (long long)before.st_size);
  return result;
}

int fdatasync(int fd) {
  REAL(int, "fdatasync", int);
  return synced(fd, real);
}

int fsync(int fd) {
  REAL(int, "fsync", int);
  return synced(fd, real);
}

static void note_overwrite(int fd, const char *path, long long start, size_t count) {
  struct stat before;
  unsigned char *old = malloc(count + 1);
  char *hex = calloc(2 * count + 1, 1);
  ssize_t length = old == NULL ? -1 : pread64(fd, old, count, start);
  if (hex == NULL || length < 0 || fstat(fd, &before) != 0) abort();
  while (length > 0 && old[length - 1] == 0) length--;
  for (ssize_t i = 0; i < 2 * length; i++) hex[i] = "0123456789abcdef"[old[i / 2] >> (i % 2 ? 0 : 4) & 15];
  note("overwrite %s %lld %lld %lld %s\n", path, start, start + (long long)count, (long long)before.st_size, hex);
  free(old);
  free(hex);
}

ssize_t pwrite64(int fd, const void *bytes, size_t count, off64_t start) {
  REAL(ssize_t, "pwrite64", int, const void *, size_t, off64_t);
  char path[PATH_MAX];
  if (!path_of(fd, path) || !(has_extension(path, ".raft") || has_extension(path, ".values"))) return real(fd, bytes, count, start);
  if (troubled("flush", path)) {
    errno = ENOSPC;
    return -1;
  }
  hang_while_marked(path);
  note_overwrite(fd, path, start, count);
  ssize_t done = real(fd, bytes, count, start);
  if (done <= 0 || (fcntl(fd, F_GETFL) & O_DSYNC) == 0) return done;
  if (troubled("fdatasync", path)) {
    errno = EIO;
    return -1;
  }
  if (troubled("slow", path)) usleep(SLOW_US);
  note("written %s %lld %lld\n", path, (long long)start, (long long)start + done);
  return done;
}

FILE *fopen64(const char *path, const char *mode) {
  REAL(FILE *, "fopen64", const char *, const char *);
  FILE *file = real(path, mode);
  if (file != NULL && mode[0] != 'r' && watched(path)) note("open %s\n", path);
  return file;
}

/* Node opens files so; LevelDB only its lock, which holds nothing. */
int open64(const char *path, int flags, ...) {
  REAL(int, "open64", const char *, int, ...);
  va_list args;
  va_start(args, flags);
  mode_t mode = (flags & O_CREAT) != 0 ? (mode_t)va_arg(args, int) : 0;
  va_end(args);
  int fd = real(path, flags, mode);
  if (fd >= 0 && (flags & O_TRUNC) != 0 && watched(path)) note("open %s\n", path);
  return fd;
}

int fflush_unlocked(FILE *file) {
  REAL(int, "fflush_unlocked", FILE *);
  char path[PATH_MAX];
  struct stat after;
  int known = file != NULL && path_of(fileno_unlocked(file), path);
  if (known && fails("flush", path)) {
    errno = ENOSPC;
    return EOF;
  }
  int result = real(file);
  if (known && result == 0 && fstat(fileno_unlocked(file), &after) == 0) note("flush %s %lld\n", path, (long long)after.st_size);
  return result;
}

int rename(const char *from, const char *to) {
  REAL(int, "rename", const char *, const char *);
  int result = real(from, to);
  if (result == 0 && watched(to)) note("rename %s %s\n", from, to);
  return result;
}

int unlink(const char *path) {
  REAL(int, "unlink", const char *);
  const char *grave = getenv("SYNC_LEDGER_GRAVE");
  if (watched(path) && grave != NULL && is_log(path)) {
    char kept[PATH_MAX];
    snprintf(kept, sizeof kept, "%s/%s", grave, strrchr(path, '/') + 1);
    if (link(path, kept) != 0) abort();
  }
  int result = real(path);
  if (result == 0 && watched(path)) note("unlink %s\n", path);
  return result;
}
