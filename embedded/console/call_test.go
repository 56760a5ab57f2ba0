package console_test

import (
	"context"
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/wire"
)

func TestPagesOfAnAbandonedCallNameItsProcess(t *testing.T) {
	t.Parallel()
	w := newFixture(t, func(w *fixture) {
		w.writeFile("operations/own.yaml", "{name: own, version: 1, payload: plain, adapter: {kind: caller}}")
	})
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	var x wire.Effect
	_, err := client.Once(ctx, "own", "k", nil, func(context.Context) (string, error) {
		cancel()
		return "", ctx.Err()
	}, client.WithClient(w.producer), client.WithTask("shop"), client.WithSnapshot(&x))
	if !x.MayBeRunning {
		t.Fatalf("the call ended with %v in the state %s, want it abandoned", err, x.State)
	}
	operator, want := w.newSignedInBrowser("operator"), fmt.Sprintf("may still be running in process %d on ", os.Getpid())
	for _, path := range []string{"/", pathOf(x)} {
		if page := operator.mustGetPage(path); !strings.Contains(page, want) {
			t.Errorf("%s shows:\n%s\nwant %q", path, page, want)
		}
	}
}
