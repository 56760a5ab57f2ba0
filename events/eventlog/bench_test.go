package eventlog

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

var benchEntrySizes = map[string]int{"1KB": 700, "200KB": 200 << 10}

// BenchmarkAppend measures sequential appends with fsync enabled. Compare it with BenchmarkPublish,
// which measures a plain JetStream publish.
func BenchmarkAppend(b *testing.B) {
	for name, pad := range benchEntrySizes {
		b.Run(name, func(b *testing.B) {
			s := createLog(b, startServer(b, b.TempDir()).ClientURL(), Config{LedgerID: testLedgerID, MaxBytes: 3 << 30})
			list := newTestEntries(b.N, "a", pad)
			b.SetBytes(int64(len(list[0].Body)))
			b.ReportAllocs()
			b.ResetTimer()
			for _, e := range list {
				if err := s.Append(b.Context(), e); err != nil {
					b.Fatal(err)
				}
			}
		})
	}
}

func BenchmarkPublish(b *testing.B) {
	for name, pad := range benchEntrySizes {
		b.Run(name, func(b *testing.B) {
			s := createLog(b, startServer(b, b.TempDir()).ClientURL(), Config{LedgerID: testLedgerID, MaxBytes: 3 << 30})
			list := newTestEntries(b.N, "a", pad)
			b.SetBytes(int64(len(list[0].Body)))
			b.ReportAllocs()
			b.ResetTimer()
			for _, e := range list {
				if _, err := s.nc.RequestMsg(&nats.Msg{Subject: wire.LogSubject, Data: e.Body}, time.Minute); err != nil {
					b.Fatal(err)
				}
			}
		})
	}
}

// BenchmarkTail measures how long it takes for an appended entry to reach a reader in the same
// process.
func BenchmarkTail(b *testing.B) {
	for name, pad := range benchEntrySizes {
		b.Run(name, func(b *testing.B) {
			srv := startServer(b, b.TempDir())
			s := createLog(b, srv.ClientURL(), Config{LedgerID: testLedgerID, MaxBytes: 3 << 30})
			list := newTestEntries(b.N, "a", pad)
			seen := make(chan uint64)
			ctx, cancel := context.WithCancel(b.Context())
			done := make(chan error, 1)
			go func() {
				done <- s.Tail(ctx, 1, events.ZeroDigest, func(e events.Stored) error { seen <- e.Seq; return nil })
			}()
			b.SetBytes(int64(len(list[0].Body)))
			b.ReportAllocs()
			b.ResetTimer()
			for _, e := range list {
				if err := s.Append(ctx, e); err != nil {
					b.Fatal(err)
				}
				<-seen
			}
			b.StopTimer()
			cancel()
			if err := <-done; !errors.Is(err, context.Canceled) {
				b.Fatal(err)
			}
		})
	}
}

// BenchmarkRead measures reading and decoding entries that are not in the cache.
func BenchmarkRead(b *testing.B) {
	for name, pad := range benchEntrySizes {
		b.Run(name, func(b *testing.B) {
			url := startServer(b, b.TempDir()).ClientURL()
			list := newTestEntries(200, "a", pad)
			appendAll(b, createLog(b, url, Config{LedgerID: testLedgerID, MaxBytes: 3 << 30}), list)
			s, err := Attach(b.Context(), connect(b, url), Config{})
			if err != nil {
				b.Fatal(err)
			}
			b.SetBytes(int64(len(list[0].Body)))
			b.ReportAllocs()
			b.ResetTimer()
			for n := 0; n < b.N; {
				s.opener.cache = newCache()
				all, err := readAll(b.Context(), s, 0)
				if err != nil {
					b.Fatal(err)
				}
				n += len(all)
			}
		})
	}
}
