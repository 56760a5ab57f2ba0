package embedded_test

import (
	"errors"
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	"github.com/effectd/effectd/embedded"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/tiertest"
	"github.com/effectd/effectd/events/wire"
)

// If the server's `max_payload` setting is too small, the `init`, `join` and `serve` commands
// report it immediately, rather than failing later when the first large entry is appended.
func TestServerMaxPayloadTooSmall(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	r := startFixture(t, newService(t))
	r.stop()
	x := r.switchToExternalServer()
	setMaxPayload := func(bytes int32) {
		t.Helper()
		x.stop()
		x.options.MaxPayload = bytes
		x.start()
	}
	refused := func(what string, err error) {
		t.Helper()
		if !errors.Is(err, embedded.ErrPayload) || !strings.Contains(err.Error(), `set "max_payload: 2097152"`) {
			t.Errorf("%s: %v", what, err)
		}
	}
	url, dir := x.server.ClientURL(), t.TempDir()
	setMaxPayload(1 << 20) // the server's default
	_, err := embedded.Init(t.Context(), embedded.InitOptions{Data: filepath.Join(dir, "new"), NATSURL: url, NKeyFile: x.keyFile, Logger: newTestLogger()})
	refused("init", err)
	_, err = embedded.Join(t.Context(), embedded.JoinOptions{Data: filepath.Join(dir, "second"), NATSURL: url, NKeyFile: x.keyFile, Logger: newTestLogger()})
	refused("join", err)
	r.start() // the node starts, because the limit is large enough for any effect
	many := home.NewUser{Principal: "busy", Role: events.RoleExecutor}
	for i := range 20_000 {
		many.Operations = append(many.Operations, fmt.Sprintf("%060d", i))
	}
	if _, _, err := r.openHome().AddUser(many); err != nil {
		t.Fatal(err)
	}
	wantRefusal(t, r.node.Reload(t.Context()), wire.RecordTooLarge)
	r.stop()
	setMaxPayload(1<<20 - 1)
	_, err = embedded.Start(t.Context(), r.opts)
	refused("serve", err)
	setMaxPayload(2 << 20)
	r.start()
	r.stop()
}
