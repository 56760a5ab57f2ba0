package clustertest

import (
	"errors"
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	"github.com/effectd/effectd/embedded"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/embedded/internal/testnode"
	"github.com/effectd/effectd/embedded/offline"
	"github.com/effectd/effectd/embedded/site"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/testkit/tiertest"
	"github.com/effectd/effectd/events/wire"
)

// If the server's `max_payload` setting is too small, the `init`, `join` and `serve` commands
// report it immediately, rather than failing later when the first large entry is appended.
func TestServerMaxPayloadTooSmall(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	r := testnode.Start(t, testnode.NewService(t))
	r.Stop()
	x := r.SwitchToExternalServer()
	setMaxPayload := func(bytes int32) {
		t.Helper()
		x.Stop()
		x.Options.MaxPayload = bytes
		x.Start()
	}
	refused := func(what string, err error) {
		t.Helper()
		if !errors.Is(err, site.ErrPayload) || !strings.Contains(err.Error(), `set "max_payload: 2097152"`) {
			t.Errorf("%s: %v", what, err)
		}
	}
	url, dir := x.Server.ClientURL(), t.TempDir()
	setMaxPayload(1 << 20) // the server's default
	_, err := embedded.Init(t.Context(), embedded.InitOptions{Data: filepath.Join(dir, "new"), NATSURL: url, NKeyFile: x.KeyFile, Logger: testnode.NewLogger()})
	refused("init", err)
	_, err = offline.Join(t.Context(), offline.JoinOptions{Data: filepath.Join(dir, "second"), NATSURL: url, NKeyFile: x.KeyFile, Logger: testnode.NewLogger()})
	refused("join", err)
	r.Start() // the node starts, because the limit is large enough for any effect
	many := home.NewUser{Principal: "busy", Role: events.RoleExecutor}
	for i := range 20_000 {
		many.Operations = append(many.Operations, fmt.Sprintf("%060d", i))
	}
	if _, _, err := r.OpenHome().AddUser(many); err != nil {
		t.Fatal(err)
	}
	testnode.WantRefusal(t, r.Node.Reload(t.Context()), wire.RecordTooLarge)
	r.Stop()
	setMaxPayload(1<<20 - 1)
	_, err = embedded.Start(t.Context(), r.Opts)
	refused("serve", err)
	setMaxPayload(2 << 20)
	r.Start()
	r.Stop()
}
