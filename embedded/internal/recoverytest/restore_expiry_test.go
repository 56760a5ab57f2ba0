package recoverytest

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/effectd/effectd/embedded/internal/backupstore"
	"github.com/effectd/effectd/embedded/internal/testnode"
	"github.com/effectd/effectd/embedded/offline"
	"github.com/effectd/effectd/embedded/site"
	"github.com/effectd/effectd/events/testkit/s3test"
	"github.com/effectd/effectd/events/wire"
)

var resultEdit = []string{"means: completed,", "means: completed, result: response.json,"}

func (l *protectedLedger) formatSettingsWithKeep(keep string) string {
	return strings.Replace(l.formatSettings("8MiB"), "payload_keep: 2h", "payload_keep: "+keep, 1)
}

// expireAndRaiseKeep lets three payloads expire that the backup has had, and then raises payload_keep.
// It returns the ciphertexts that the stopped node still has.
func (l *protectedLedger) expireAndRaiseKeep() (kept map[string]string) {
	l.Helper()
	l.chargeRejected("awaits-retry")
	l.chargeRejected("again")
	expired := l.chargeMany("expired", 3)
	l.BackUp()
	l.Stop()
	if !strings.HasPrefix(l.backup, "s3://") { // the directory is not pruned for a day
		testnode.Must(l, os.WriteFile(filepath.Join(l.backup, ".pruned"), nil, 0o600))
	}
	l.WriteFile("effectd.yaml", l.formatSettingsWithKeep("1ms"))
	l.Start()
	testnode.Eventually(l, "the results have expired", func() bool {
		return !slices.ContainsFunc(expired, func(e wire.Effect) bool {
			now, err := l.UserClient("producer").Get(l.Context(), wire.GetRequest{EffectID: e.EffectID})
			return err != nil || now.Result != nil
		})
	})
	l.Stop()
	l.WriteFile("effectd.yaml", l.formatSettingsWithKeep("2h"))
	l.Start()
	l.charge("again")
	l.charge("recent")
	kept = l.stopAndReadPayloads()
	if len(kept) != 3 {
		l.Fatalf("the original has %d payloads, want 3", len(kept))
	}
	return kept
}

func TestExpiredPayloadsStayErasedAfterKeepIsRaised(t *testing.T) {
	t.Parallel()
	for name, backup := range map[string]string{"directory": t.TempDir(), "objects": s3test.New(t).URL} {
		t.Run(name, func(t *testing.T) {
			l := startProtectedLedger(t, backup, resultEdit...)
			want := l.expireAndRaiseKeep()
			restore := func(t *testing.T, from string, isExternal bool) *restoreTarget {
				r := newRestoreTarget(t, l.Fixture, isExternal)
				if missing := r.mustRestore(from).MissingPayloads; len(missing) > 0 {
					t.Errorf("missing payloads = %v, want none", missing)
				}
				r.wantPayloads(want)
				return r
			}
			restore(t, backup, true)

			// The restored ledger's own backup never had the expired payloads.
			r := restore(t, backup, false)
			l.backup = t.TempDir()
			if name == "objects" {
				l.backup = s3test.New(t).URL
			}
			r.WriteFile("effectd.yaml", l.formatSettingsWithKeep("2h"))
			testnode.Must(t, site.DiscardResult(offline.ConfirmPlace(offline.PlaceOptions{Data: r.Dir}, testnode.FoldAndCheck(t, r.ReadStoredLog()))))
			r.Start()
			r.BackUp()
			r.Stop()
			restore(t, l.backup, false)
		})
	}
}

// Without a valid record, only payload_keep decides, as it does for the backup of an older version.
func TestRestoreIgnoresDamagedRecordOfExpiry(t *testing.T) {
	t.Parallel()
	l := startProtectedLedger(t, t.TempDir(), resultEdit...)
	l.expireAndRaiseKeep()
	file := filepath.Join(l.backup, backupstore.ExpiryFile)
	intact, err := os.ReadFile(file)
	testnode.Must(t, err)
	later := bytes.Replace(intact, []byte(`"up_to":"20`), []byte(`"up_to":"21`), 1)
	testnode.Must(t, os.WriteFile(file, later, 0o600))
	state := testnode.FoldAndCheck(t, l.ReadStoredLog())
	if _, err := offline.CheckBackup(t.Context(), l.backup, testRootKeys, state); !errors.Is(err, backupstore.ErrDamaged) {
		t.Errorf("checking the backup = %v, want %v", err, backupstore.ErrDamaged)
	}
	r := newRestoreTarget(t, l.Fixture, true)
	r.mustRestore(l.backup)
	if got := len(readPayloads(t, r.server.Connect())); got != 6 {
		t.Errorf("restored %d payloads, want all 6", got)
	}
	l.Start()
	l.BackUp()
	if got, _ := os.ReadFile(file); !bytes.Equal(got, intact) {
		t.Errorf("after an update, the record is %s, want %s", got, intact)
	}
}
