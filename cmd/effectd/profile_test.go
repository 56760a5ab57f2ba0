package main

import (
	"path/filepath"
	"testing"

	"github.com/effectd/effectd/events/wire"
)

// A new ledger is bounded by its disk, unless init is told to keep the limits of a local one.
func TestInitProfiles(t *testing.T) {
	limits := func(flags ...string) (records, bytes int64) {
		dir := filepath.Join(t.TempDir(), "data")
		effectd(t, append([]string{"init", "--data", dir}, flags...)...).want(t, 0)
		defer end(t, serve(t, dir))
		l := object[wire.Status](t, effectd(t, "ledger", "status", "--json", "--data", dir).want(t, 0)).Limits
		return l.EffectRecords, l.LiveBytes
	}
	if records, bytes := limits("--profile", "local"); records != 10_000 || bytes != 64<<20 {
		t.Errorf("local keeps %d records of %d bytes", records, bytes)
	}
	if records, bytes := limits(); records != 0 || bytes != 0 {
		t.Errorf("the default is limited to %d records of %d bytes", records, bytes)
	}
}
