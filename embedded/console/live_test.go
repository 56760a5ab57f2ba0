package console_test

import (
	"bufio"
	"cmp"
	"context"
	"html"
	"io"
	"net/http"
	"regexp"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/effectd/effectd/events/testkit/tiertest"
	"github.com/effectd/effectd/events/wire"
)

// A live page is notified when the log grows.
func TestLivePageRefreshes(t *testing.T) {
	t.Parallel()
	w := newFixture(t)
	b := w.newSignedInBrowser("operator")
	var reads atomic.Int64
	go b.simulateLivePage(t.Context(), "/effects", &reads)
	for i := 0; reads.Load() < 2; i++ {
		w.pay("shop", "r", time.Now().String(), "alice", 1)
		if i > 1000 {
			t.Fatal("the page was never refreshed")
		}
		time.Sleep(10 * time.Millisecond)
	}
}

// streamEvents opens a page's event stream and calls `read` for each event, until `read` returns
// false.
func (b *browser) streamEvents(ctx context.Context, stream string, read func() bool) error {
	r, err := http.NewRequestWithContext(ctx, http.MethodGet, b.url+stream, nil)
	if err != nil {
		return err
	}
	for _, c := range b.cookies {
		r.AddCookie(c)
	}
	answer, err := http.DefaultTransport.RoundTrip(r)
	if err != nil {
		return err
	}
	defer answer.Body.Close()
	lines := bufio.NewScanner(answer.Body)
	for lines.Scan() {
		if strings.HasPrefix(lines.Text(), "data:") && !read() {
			return nil
		}
	}
	return cmp.Or(lines.Err(), io.EOF)
}

// A live page is notified of changes that were made after it was rendered but before it connected
// to the event stream (invariant C9).
func TestLivePageCatchesUpOnConnect(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	w := newFixture(t)
	x := w.payWithLostResponse("r", "lost", "dora", 900)
	b := w.newSignedInBrowser("operator")
	streams := map[string]string{}
	for _, path := range []string{"/", "/effects/" + string(x.EffectID)} {
		_, text := b.get(path)
		found := regexp.MustCompile(`data-live="([^"]+)"`).FindStringSubmatch(text)
		if found == nil {
			t.Fatalf("%s is not a live page", path)
		}
		streams[path] = html.UnescapeString(found[1])
	}
	if x, err := w.clientAs("operator").Reconcile(t.Context(), wire.ReconcileRequest{EffectID: x.EffectID}); err != nil || x.State != wire.StateSettled {
		t.Fatal(x.State, err)
	}
	for path, stream := range streams {
		// Use a timeout that is shorter than 45 seconds, after which even an idle page is
		// refreshed.
		ctx, cancel := context.WithTimeout(t.Context(), 40*time.Second)
		if err := b.streamEvents(ctx, stream, func() bool { return false }); err != nil {
			t.Errorf("%s was not notified: %v", path, err)
		}
		cancel()
	}
}
