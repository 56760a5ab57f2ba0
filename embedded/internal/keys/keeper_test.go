package keys

import (
	"context"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/embedded/internal/monitor"
	"github.com/effectd/effectd/embedded/offline"
	"github.com/effectd/effectd/embedded/site"
)

func TestRotatedKeyIsWithheldUntilTheKeyringHasIt(t *testing.T) {
	data := filepath.Join(t.TempDir(), "data")
	if _, err := offline.Init(t.Context(), offline.InitOptions{Data: data}); err != nil {
		t.Fatal(err)
	}
	d, err := site.OpenDirectory(site.WithDefaults(site.Options{Data: data, Backup: t.TempDir(), RootKeys: home.RootKeys{Current: strings.Repeat("k", 43)}}))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { d.Release(context.Background()) })
	reloads := 0
	k := &Keeper{Dir: d, Problems: &monitor.Problems{}, State: aggregate.New, UseNewKeys: func() { reloads++ }, MayWrite: func() bool { return true }}
	k.Open()
	k.Update(t.Context())
	change, err := d.Home.RotatePayloads()
	if err != nil {
		t.Fatal(err)
	}
	if got := k.WithheldKeys(); !slices.Contains(got, change.PublicKey) || reloads != 1 {
		t.Fatalf("withheld keys = %v after %d reloads, want %s after 1; problems: %v", got, reloads, change.PublicKey, k.Problems.Current())
	}
	k.Update(t.Context())
	if got := k.WithheldKeys(); len(got) > 0 || reloads != 2 {
		t.Errorf("withheld keys = %v after %d reloads, want none after 2", got, reloads)
	}
}
