//go:build !system && !soak

package console_test

import "testing"

func takeScreenshots(t *testing.T, _ string) {
	t.Fatal("taking screenshots needs a browser: run with -tags system")
}
