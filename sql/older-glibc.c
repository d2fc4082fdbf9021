// glibc 2.35 gave hypot a new version, which RHEL 9 lacks. cabs computes the same, and has kept its version.
#include <complex.h>

double hypot(double x, double y) { return cabs(__builtin_complex(x, y)); }

float hypotf(float x, float y) { return cabsf(__builtin_complex(x, y)); }
