package nodetest

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"net"
	"net/http"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/testkit/tiertest"
)

// newRefunder returns a function that calls Once on the shared node, with keys of its own.
func newRefunder(t *testing.T) func(key string, payload any, do func(context.Context) error, options ...client.OnceOption) error {
	c, ctx, prefix := openClient(t, "producer"), testContext(t), rand.Text()
	return func(key string, payload any, do func(context.Context) error, options ...client.OnceOption) error {
		_, err := client.Once(ctx, "refund", prefix+key, payload, func(ctx context.Context) (int, error) { return 1, do(ctx) },
			append(options, client.WithClient(c), client.WithTask("march"))...)
		return err
	}
}

func TestOnceGetsThroughOutage(t *testing.T) {
	// Unlike a port, a socket's path cannot be taken by another test while the service is down.
	socket, refund := filepath.Join(t.TempDir(), "s"), newRefunder(t)
	service := http.Client{Transport: &http.Transport{DisableKeepAlives: true, DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "unix", socket)
	}}}
	call := func(i int, options ...client.OnceOption) error {
		return refund(fmt.Sprint(i), nil, func(ctx context.Context) error {
			request, _ := http.NewRequestWithContext(ctx, http.MethodPost, fmt.Sprint("http://service.invalid/", i), nil)
			_, err := service.Do(request)
			return err
		}, options...)
	}
	call(-1)
	if err := call(-1); !errors.Is(err, client.ErrOutcomeUnknown) || !strings.Contains(err.Error(), "WithNotConnected") {
		t.Errorf("error without the option = %v, want ErrOutcomeUnknown that names it", err)
	}
	var received [100]atomic.Int64
	var failed, jobs sync.WaitGroup
	mux := http.NewServeMux()
	for i := range received {
		mux.HandleFunc(fmt.Sprint("/", i), func(http.ResponseWriter, *http.Request) { received[i].Add(1) })
		failed.Add(1)
		jobs.Go(func() {
			err := call(i, client.WithNotConnected())
			failed.Done()
			for errors.Is(err, client.ErrTryLater) && !errors.Is(err, context.DeadlineExceeded) {
				err = call(i, client.WithNotConnected())
			}
			if err != nil || received[i].Load() != 1 {
				t.Errorf("request %d arrived %d times (%v), want once", i, received[i].Load(), err)
			}
		})
	}
	failed.Wait()
	time.Sleep(tiertest.Pick(0, 0, time.Minute))
	l, err := net.Listen("unix", socket)
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	go http.Serve(l, mux)
	jobs.Wait()
}

func TestOnceMatchesInstantInAnotherZone(t *testing.T) {
	refund, utc := newRefunder(t), time.Date(2026, 3, 1, 12, 0, 0, 0, time.UTC)
	east := utc.In(time.FixedZone("", 7200))
	for name, c := range map[string]struct {
		first, repeat any
		want          error
	}{
		"UTC":              {utc, &east, nil},
		"UTC second":       {east, utc, nil},
		"two other zones":  {utc.In(time.FixedZone("", 20700)), east, nil},
		"local":            {utc.Local(), east, nil},
		"stored spelling":  {"2026-03-01T14:00:00+02:00", east, nil},
		"spelling is kept": {east, "2026-03-01T14:00:00+02:00", nil},
		"another instant":  {utc, east.Add(1), client.ErrMismatch},
	} {
		runs := 0
		count := func(context.Context) error { runs++; return nil }
		err := errors.Join(refund(name, map[string]any{"at": c.first}, count), refund(name, map[string]any{"at": c.repeat}, count))
		if !errors.Is(err, c.want) || runs != 1 {
			t.Errorf("%s: error = %v after %d runs, want %v after one", name, err, runs, c.want)
		}
	}
}

func TestOnceAndDoNameFieldThatIsTooLarge(t *testing.T) {
	for _, size := range []int{80_000, 9 << 20} {
		request := newShipRequest("oversized")
		request.Payload = map[string]string{"order": strings.Repeat("x", size)}
		r, err := openClient(t, "producer").Do(testContext(t), request)
		refused, _ := r.(client.Refused)
		once := newRefunder(t)("k", map[string]string{"a": "", "order": strings.Repeat("x", size), "z": ""}, nil)
		for _, text := range []string{fmt.Sprint(refused.Message, err), fmt.Sprint(once)} {
			if !strings.Contains(text, `largest field is "order"`) {
				t.Errorf("%d bytes: message = %q, want the field's name", size, text)
			}
		}
	}
}
