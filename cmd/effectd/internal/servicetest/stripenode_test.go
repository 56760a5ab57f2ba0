//go:build system || soak

package servicetest

import (
	"context"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/effectd/effectd/events/testkit"
	"github.com/effectd/effectd/events/testkit/tiertest"
)

// stripe-node sends a POST again after a closed connection, even with `maxNetworkRetries: 0`. Both
// requests have the effect's idempotency key, and a repeat of `once` sends nothing.
func TestOnceAroundStripeNode(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	dir, address := t.TempDir(), freeAddress()
	check(t, os.Symlink(installedPath(t, "stripe-node/node_modules"), filepath.Join(dir, "node_modules")))
	check(t, os.CopyFS(filepath.Join(dir, "client", "lib"), os.DirFS("../../../../events/client/typescript/lib")))
	writeFile(t, dir, "package.json", `{"type": "module"}`)
	script := writeFile(t, dir, "refund.mjs", readTestdata(t, "stripenode.mjs"))
	startServer(t, newServerCommand(dir, installedPath(t, "go/stripe-mock"), "-http-addr", address, "-https-addr", freeAddress()), acceptsConnections(address))
	n := startNode(t, nil, "name: refund\nversion: 1\npayload: plain\nadapter: {kind: caller}\n")

	var requests atomic.Int32
	stripe := testkit.NewForwarder(t, "http://"+address, nil)
	proxy := testkit.StartService(t, func(w http.ResponseWriter, r *http.Request) {
		if requests.Add(1) != 2 { // only the second response arrives
			stripe.ServeHTTP(httptest.NewRecorder(), r)
			panic(http.ErrAbortHandler)
		}
		stripe.ServeHTTP(w, r)
	})

	ctx, cancel := context.WithTimeout(t.Context(), waitTimeout)
	defer cancel()
	cmd := exec.CommandContext(ctx, "node", script, must(url.Parse(proxy.URL))(t).Port(), "paid", "paid", "lost", "lost")
	cmd.Env, cmd.Stderr = []string{"EFFECTD_DATA=" + n.dir}, t.Output()
	got := strings.Split(strings.TrimSpace(string(must(cmd.Output())(t))), "\n")
	if !strings.HasPrefix(got[0], "re_") || !slices.Equal(got[1:], []string{got[0], "StripeConnectionError", "OutcomeUnknown"}) {
		t.Errorf("results = %q, want one refund twice, StripeConnectionError and OutcomeUnknown", got)
	}
	var want []string
	for _, order := range []string{"paid", "lost"} {
		key := string(n.runEffectCommand("get", "--run-id", "once:refund", "--step", order).IdempotencyKey)
		want = append(want, key, key)
	}
	var keys []string
	for _, send := range proxy.Sends() {
		keys = append(keys, send.Key)
	}
	if !slices.Equal(keys, want) {
		t.Errorf("Stripe received the keys %q, want %q", keys, want)
	}
}
