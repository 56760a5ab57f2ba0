// Package tiertest assigns tests to the tiers that are described in CONTRIBUTING.md.
//
// A build tag selects the tier, and each tier also runs the tests of the tiers listed before it:
//
//	go test ./...               default: fast, fixed seeds, needs only Go
//	go test -tags system ./...  system: processes, third-party programs, real timers
//	go test -tags soak ./...    soak: long runs and fresh seeds
//
// A test that belongs to the system or soak tier must call [System] or [Soak] as its first
// statement. Package guaranteetest relies on this to determine each
// test's tier.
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
	if currentTier < systemTier {
		t.Skip("skipping system test; run with -tags system to enable it")
	}
}

// Soak skips the test in the default and system tiers.
func Soak(t testing.TB) {
	t.Helper()
	if currentTier < soakTier {
		// .ci/report matches this text to tell soak tests from unexpected skips.
		t.Skip("soak tier: run with -tags soak")
	}
}

// Pick returns the argument that corresponds to the current test tier. Use it to scale a large test
// down for the faster tiers.
func Pick[T any](byDefault, system, soak T) T {
	return [...]T{byDefault, system, soak}[currentTier]
}

// Seed returns the seed for a randomized test, and logs it. The seed is 1 except in the soak
// tier, where each call returns a new one, so a test calls Seed once and derives its other seeds
// from the result. EFFECTD_TEST_SEED overrides it in every tier.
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
