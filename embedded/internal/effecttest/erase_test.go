package effecttest

import (
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/effectd/effectd/embedded/internal/testnode"
	"github.com/effectd/effectd/embedded/natsserver"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// listBlockSizes returns the sizes of the files that have a stream's messages.
func listBlockSizes(t *testing.T, r *testnode.Fixture, stream string) (sizes []int64) {
	t.Helper()
	files, _ := filepath.Glob(filepath.Join(r.OpenHome().NATSDir(), "jetstream", natsserver.LedgerAccount, "streams", stream, "msgs", "*.blk"))
	for _, file := range files {
		info, err := os.Stat(file)
		testnode.Must(t, err)
		sizes = append(sizes, info.Size())
	}
	return sizes
}

// The node creates this stream while it runs, so the server's start has not limited its blocks.
func TestNewResponseStreamHasSmallBlocks(t *testing.T) {
	t.Parallel()
	s := testnode.NewService(t)
	r := testnode.Start(t, s)
	s.SetHandler(func(w http.ResponseWriter, _ *http.Request) {
		http.Error(w, strings.Repeat("no ", 6000), http.StatusPaymentRequired)
	})
	for i := range 12 {
		r.Submit("run", fmt.Sprint(i))
	}
	r.Stop()
	if sizes := listBlockSizes(t, r, wire.ResponseStream); len(sizes) < 2 || sizes[0] > 180<<10 {
		t.Errorf("sizes of the blocks = %v, want several of at most 180 KiB", sizes)
	}
}

// The payloads fill several blocks, and one of them is still needed.
func TestExpiredPayloadsLeaveTheDisk(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		name, settings      string
		isExternal, canStay bool
	}{
		{name: "embedded"},
		{name: "external with overwriting", settings: "payload_overwrite: true\n", isExternal: true},
		{name: "external, before its block is closed", isExternal: true, canStay: true},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			s := testnode.NewService(t)
			r := testnode.Start(t, s, testnode.ProtectedPayloadEdits...)
			const stored, unknown = 10, 8
			for seq := 1; seq <= stored; seq++ {
				s.SetHandler(nil)
				if seq == unknown {
					s.SetHandler(testnode.DropConnection)
				}
				request := testnode.NewChargeRequest("run", fmt.Sprint(seq), 5)
				request.Payload = events.Raw(`{"account":"a-1","amount":5,"note":"` + strings.Repeat("x", 40_000) + `"}`)
				_, err := r.TrySubmit(request, wire.WaitTerminal)
				testnode.Must(t, err)
			}
			r.Stop()
			ciphertexts := map[uint64]string{}
			r.WithStore(func(js jetstream.JetStream) {
				stream, err := js.Stream(t.Context(), wire.PayloadStream)
				testnode.Must(t, err)
				for seq := uint64(1); seq <= stored; seq++ {
					m, err := stream.GetMsg(t.Context(), seq)
					testnode.Must(t, err)
					ciphertexts[seq] = string(m.Data[:100])
				}
			})

			if c.isExternal {
				r.SwitchToExternalServer()
			}
			r.WriteFile("effectd.yaml", "replicas: 1\npayload_keep: 1ms\n"+c.settings)
			r.Start()
			testnode.Eventually(t, "only the unknown effect's payload remains", func() bool {
				u, err := r.UserClient("operator").Usage(t.Context())
				return err == nil && u.Payloads.Count == 1
			})
			r.Stop()
			for seq, ciphertext := range ciphertexts {
				got := len(findFilesContaining(t, r.OpenHome().NATSDir(), ciphertext)) > 0
				sharesBlockWithUnknown := seq == unknown+1
				if want := seq == unknown || c.canStay && sharesBlockWithUnknown; got != want && (want || !c.canStay) {
					t.Errorf("payload %d is on the disk = %v, want %v", seq, got, want)
				}
			}
		})
	}
}
