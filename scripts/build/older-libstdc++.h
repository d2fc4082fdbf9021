// Lets a RocksDB that GCC 12 compiles run with the C++ library of GCC 11, which RHEL 9 has.
//
// std::condition_variable::wait is the only function of which it would take a newer version. The two differ only for a
// thread that is cancelled while it waits, and dlog cancels no thread.
#if defined(__GLIBC__) && defined(__GLIBCXX__)
#define DLOG_WAIT "_ZNSt18condition_variable4waitERSt11unique_lockISt5mutexE"
__asm__(".symver " DLOG_WAIT ", " DLOG_WAIT "@GLIBCXX_3.4.11");
#endif
