package tiertest

import (
	"testing"
	"testing/synctest"
)

// Bubble runs f on a fake clock, as [synctest.Test] does.
func Bubble(t *testing.T, f func(*testing.T)) {
	t.Helper()
	synctest.Test(t, f)
}
