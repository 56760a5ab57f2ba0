package capacity

import (
	"context"
	"math"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/dispatcher/spool"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/embedded/internal/leadership"
	"github.com/effectd/effectd/embedded/internal/monitor"
	"github.com/effectd/effectd/embedded/internal/store"
	"github.com/effectd/effectd/embedded/offline"
	"github.com/effectd/effectd/embedded/site"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// newMeter returns the meter of a new ledger, whose writer does not run.
func newMeter(t *testing.T) (*Meter, *site.Directory) {
	t.Helper()
	data := filepath.Join(t.TempDir(), "data")
	if _, err := offline.Init(t.Context(), offline.InitOptions{Data: data}); err != nil {
		t.Fatal(err)
	}
	d, err := site.OpenDirectory(site.WithDefaults(site.Options{Data: data, Listen: "127.0.0.1:0"}))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { d.Release(context.Background()) })
	conns, err := site.Connect(t.Context(), d.Options, d.Home, d.Config)
	if err != nil {
		t.Fatal(err)
	}
	d.OnRelease(conns.Close)
	authority, m := leadership.NewAuthority(site.Now, nil), monitor.New(nil)
	s, err := store.Open(t.Context(), d, conns, conns.JS, authority, m)
	if err != nil {
		t.Fatal(err)
	}
	leadership.New(t.Context(), leadership.Config{Log: s.WriterLog(), Projection: s.Projection}, authority, nil)
	return &Meter{Home: d.Home, Config: d.Config, Logger: d.Options.Logger, Server: conns.Server, Ledger: authority, Store: s, Monitor: m}, d
}

// While the free disk space is below the configured reserve, the node refuses new effects and
// reports that the limit has been reached (specification section 14).
func TestLowDiskSpaceRefusesNewEffects(t *testing.T) {
	t.Parallel()
	c, _ := newMeter(t)
	configured := c.Config.DiskReserve
	for _, reserve := range []home.Size{configured, math.MaxInt64, configured} {
		c.Config.DiskReserve = reserve
		c.Measure(t.Context())
		full := reserve != configured
		if ratio := usedFraction(c, "disk_reserve"); (c.FullReason() != "") != full || (ratio >= 1) != full {
			t.Errorf("with a reserve of %d: reason %q, ratio %g", reserve, c.FullReason(), ratio)
		}
	}
	if room := c.LogCapacity(); room.Free <= 0 || room.Free > int64(c.Config.Limits.LogBytes) {
		t.Errorf("the log has %d bytes left, of %d", room.Free, c.Config.Limits.LogBytes)
	}
}

// usedFraction returns the fraction of the named limit that is in use, or -1 if there is no such
// limit.
func usedFraction(c *Meter, name string) float64 {
	for _, l := range c.limitUsage() {
		if l.Name == name {
			return l.Ratio()
		}
	}
	return -1
}

// A usage report breaks down the usage of the caller's tenant, listing the largest items first. The
// usage of all other tenants is combined into a single anonymous row.
func TestUsageCombinesOtherTenants(t *testing.T) {
	w := rehearsal.New()
	for i, payload := range []string{`{"account":"a","amount":1}`, `{"account":"a","amount":2}`} {
		if d := w.Do(rehearsal.Submit(rehearsal.Producer, "charge", payload, "r", events.CausalID('a'+rune(i)))); d.Refusal != nil {
			t.Fatal(d.Refusal)
		}
	}
	if d := w.Do(rehearsal.Submit(rehearsal.Other, "note", "{}", "o", "a")); d.Refusal != nil {
		t.Fatal(d.Refusal)
	}
	own := sumHoldingsByPrincipal(w.State, "main")
	if len(own) != 2 || own[0].Principal != "producer" || own[0].Operation != "charge" || own[0].Records != 2 || own[0].Open != 2 || own[1].Principal != "other" {
		t.Errorf("holdings of the same tenant = %+v", own)
	}
	foreign := sumHoldingsByPrincipal(w.State, "side")
	if want := (wire.Holding{Records: 3, Open: 3, Bytes: own[0].Bytes + own[1].Bytes}); len(foreign) != 1 || foreign[0] != want {
		t.Errorf("another tenant reads %+v, want %+v", foreign, want)
	}
}

// Spooled results count against spool_bytes.
func TestSpooledResultsCountAgainstSpoolLimit(t *testing.T) {
	t.Parallel()
	c, _ := newMeter(t)
	results, err := spool.Open(vfs.NewMem(), "spool", 1<<20)
	if err != nil {
		t.Fatal(err)
	}
	c.Spool, c.Config.SpoolBytes = results, 1<<20
	for n := range 26 {
		if ratio := usedFraction(c, "spool_bytes"); ratio != float64(n)/32 {
			t.Fatalf("ratio with %d results = %g", n, ratio)
		}
		id := events.EffectID(site.NewID())
		if err := results.Put(spool.Record{EffectID: id, Result: events.Raw("{}")}); err != nil {
			t.Fatal(err)
		}
		defer func() {
			if err := results.Remove(id); err != nil {
				t.Error(err)
			}
		}()
	}
}

// The feed's lag is the age of the oldest event that has not been published yet.
func TestFeedLagIsAgeOfOldestUnpublishedEvent(t *testing.T) {
	var l feedLag
	at := time.Now()
	for _, look := range []struct {
		fed, events uint64
		want        int // lag in seconds; samples are one second apart
	}{{0, 0, 0}, {0, 5, 0}, {0, 5, 1}, {4, 8, 2}, {5, 8, 1}, {5, 9, 2}, {8, 9, 1}, {9, 9, 0}, {9, 9, 0}, {9, 10, 0}} {
		if got := l.observe(look.fed, look.events, at); got != time.Duration(look.want)*time.Second {
			t.Errorf("%+v: late for %s", look, got)
		}
		at = at.Add(time.Second)
	}
}

// The node stops claiming effects while it cannot write the anchor (invariant M4).
func TestUnwritableAnchorBlocksClaims(t *testing.T) {
	t.Parallel()
	c, d := newMeter(t)
	head := c.Ledger.State().Head()
	if err := c.Store.Mark(t.Context(), head.Seq, head.SHA256); err != nil || c.ClaimsBlockedReason() != "" {
		t.Fatalf("Mark = %v, held reason = %q, want neither", err, c.ClaimsBlockedReason())
	}
	if err := d.Release(t.Context()); err != nil { // closes the anchor
		t.Fatal(err)
	}
	if err := c.Store.Mark(t.Context(), head.Seq+1, events.ZeroDigest); err == nil || !strings.Contains(c.ClaimsBlockedReason(), "the anchor cannot be written") {
		t.Errorf("Mark = %v, held reason = %q, want both to report the anchor", err, c.ClaimsBlockedReason())
	}
}
