// Package tiertest assigns tests to the tiers that CONTRIBUTING.md describes.
//
// A build tag selects the tier, and each tier includes the earlier ones:
//
//	go test ./...               default: fast, fixed seeds, needs only Go
//	go test -tags system ./...  system: processes, third-party programs, real timers
//	go test -tags soak ./...    soak: long runs and fresh seeds
//
// A test that belongs to a later tier calls [System] or [Soak] in its first statement, where the
// check of docs/concepts/guarantees.md looks for it.
package tiertest

import (
	"flag"
	"math/rand/v2"
	"os"
	"strconv"
	"testing"
)

type tier int

const (
	defaultTier tier = iota
	systemTier
	soakTier
)

// System skips the test in the default tier.
func System(t testing.TB) {
	t.Helper()
	if current < systemTier {
		t.Skip("skipping system test; run with -tags system to enable it")
	}
}

// Soak skips the test in the default and system tiers.
func Soak(t testing.TB) {
	t.Helper()
	if current < soakTier {
		t.Skip("skipping soak test; run with -tags soak to enable it")
	}
}

// Pick returns the value for the current tier. Use it to run a smaller version of a large test in
// the earlier tiers.
func Pick[T any](byDefault, system, soak T) T {
	return [...]T{byDefault, system, soak}[current]
}

// Seed returns the seed for a randomized test, and logs it. The seed is fixed except in the soak
// tier. EFFECTD_TEST_SEED overrides it in every tier.
func Seed(t testing.TB) uint64 {
	t.Helper()
	seed := Pick(1, 1, rand.Uint64())
	if text := os.Getenv("EFFECTD_TEST_SEED"); text != "" {
		var err error
		if seed, err = strconv.ParseUint(text, 10, 64); err != nil {
			t.Fatalf("EFFECTD_TEST_SEED: %v", err)
		}
	}
	t.Logf("EFFECTD_TEST_SEED=%d", seed)
	return seed
}

// Rapid sets the number of checks that pgregory.net/rapid runs for each property in the package,
// and uses a fixed seed except in the soak tier. Call Rapid from init or TestMain, before flags are
// parsed, so that -rapid.checks and -rapid.seed still take precedence.
func Rapid(checks int) {
	for name, value := range map[string]int{"rapid.checks": checks, "rapid.seed": Pick(1, 1, 0)} {
		if err := flag.Set(name, strconv.Itoa(value)); err != nil {
			panic(err)
		}
	}
}
