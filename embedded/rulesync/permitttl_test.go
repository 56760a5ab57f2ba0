package rulesync

import (
	"testing"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/events"
)

func TestUnchangedFileProposesNoOtherPermitTTL(t *testing.T) {
	h, err := home.Init(t.TempDir(), home.InitOptions{Policy: rehearsal.Policy, Now: time.Now()}, func(*home.Home) error { return nil })
	if err != nil {
		t.Fatal(err)
	}
	parse := func(text string) home.Config {
		c, err := home.ParseConfig("effectd.yaml", []byte("node: n\n"+text))
		if err != nil {
			t.Fatal(err)
		}
		return c
	}
	lifted, former, other := parse("").LedgerLimits(), parse("permit_ttl: 5m").LedgerLimits(), parse("permit_ttl: 7h").LedgerLimits()
	if err := h.Rebase(func(b *home.Basis) { b.Limits = home.Revision{Number: 1, SHA256: events.DigestOf(former)} }); err != nil {
		t.Fatal(err)
	}
	for name, c := range map[string]struct {
		head     aggregate.Head
		settings home.Config
		want     int64
	}{
		"not lifted yet":            {aggregate.Head{Limits: former}, parse(""), formerPermitTTLMS},
		"lifted by another node":    {aggregate.Head{Limits: lifted}, parse(""), 0},
		"behind another's edit":     {aggregate.Head{Limits: other}, parse(""), formerPermitTTLMS},
		"edited during the upgrade": {aggregate.Head{Limits: former}, parse("limits: {effect_records: 77}"), 0},
		"restored, and lifted":      {aggregate.Head{Limits: lifted}, parse("").WithDefaultLimits(former), 0},
		"restored with the owner's": {aggregate.Head{Limits: other}, parse("").WithDefaultLimits(other), other.PermitTTLMS},
		"set by the owner":          {aggregate.Head{Limits: lifted}, parse("permit_ttl: 5m"), formerPermitTTLMS},
		"a newer ledger":            {aggregate.Head{CreatedIn: 5, Limits: former}, parse(""), 0},
	} {
		if got := resolvePermitTTL(h, c.head, c.settings).PermitTTLMS; got != c.want {
			t.Errorf("%s: permit TTL = %d ms, want %d ms", name, got, c.want)
		}
	}
}
