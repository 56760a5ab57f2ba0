package doctor

import (
	"slices"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
)

func TestServerWithoutStoreDirIsReported(t *testing.T) {
	temp := t.TempDir()
	t.Setenv("TMPDIR", temp)
	for dir, want := range map[string]bool{"": true, temp: false} {
		s, err := server.NewServer(&server.Options{Host: "127.0.0.1", Port: -1, HTTPHost: "127.0.0.1", HTTPPort: -1, JetStream: true, StoreDir: dir, NoSigs: true})
		if err != nil {
			t.Fatal(err)
		}
		s.Start()
		t.Cleanup(s.Shutdown)
		if !s.ReadyForConnections(time.Minute) {
			t.Fatal("the server did not start")
		}
		found := (&Doctor{Monitors: []string{"http://" + s.MonitorAddr().String()}}).checkSync(t.Context(), nil)
		if got := slices.ContainsFunc(found, func(d Diagnosis) bool { return d.Check == "store" }); got != want {
			t.Errorf("store_dir %q: reported = %v, want %v: %v", dir, got, want, found)
		}
	}
}
