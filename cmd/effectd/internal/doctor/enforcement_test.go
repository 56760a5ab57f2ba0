package doctor

import (
	"slices"
	"testing"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/effectd/effectd/events/testkit"
)

func TestServerWithoutStoreDirIsReported(t *testing.T) {
	temp := t.TempDir()
	t.Setenv("TMPDIR", temp)
	for dir, want := range map[string]bool{"": true, temp: false} {
		s := testkit.StartNATS(t, &server.Options{HTTPHost: "127.0.0.1", HTTPPort: -1, JetStream: true, StoreDir: dir})
		found := (&Doctor{Monitors: []string{"http://" + s.MonitorAddr().String()}}).checkSync(t.Context(), nil)
		if got := slices.ContainsFunc(found, func(d Diagnosis) bool { return d.Check == "store" }); got != want {
			t.Errorf("store_dir %q: reported = %v, want %v: %v", dir, got, want, found)
		}
	}
}
