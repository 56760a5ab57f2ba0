package doctor

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	"github.com/effectd/effectd/events/testkit"
)

func TestApplicationInGlobalAccountIsReported(t *testing.T) {
	file, store := filepath.Join(t.TempDir(), "server.conf"), t.TempDir()
	configure := func(accounts string) *server.Options {
		t.Helper()
		config := fmt.Sprintf(`listen: "127.0.0.1:-1", http: "127.0.0.1:-1", jetstream {store_dir: %q}
			authorization {timeout: 60, users: [{user: web, password: web}]}
			%s`, store, accounts)
		if err := os.WriteFile(file, []byte(config), 0o600); err != nil {
			t.Fatal(err)
		}
		o, err := server.ProcessConfigFile(file)
		if err != nil {
			t.Fatal(err)
		}
		return o
	}
	s := testkit.StartNATS(t, configure(""))
	check := func() string {
		return fmt.Sprint((&Doctor{Monitors: []string{"http://" + s.MonitorAddr().String()}}).checkSync(t.Context(), nil))
	}
	s.Options = configure("accounts {LEDGER {jetstream: enabled}}")
	if err := s.Reload(); err != nil {
		t.Fatal(err)
	}
	if got, want := check(), "loses JetStream at the next restart"; !strings.Contains(got, want) {
		t.Errorf("after a reload: %s, want %q", got, want)
	}
	s.Stop()
	s = testkit.StartNATS(t, s.Options)
	if got := check(); strings.Contains(got, "global") {
		t.Errorf("without clients: %s, want nothing about the global account", got)
	}
	s.Connect(nats.UserInfo("web", "web"))
	if got, want := check(), "has clients, but no JetStream"; !strings.Contains(got, want) {
		t.Errorf("after a restart: %s, want %q", got, want)
	}
}
