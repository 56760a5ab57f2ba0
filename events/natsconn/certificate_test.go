package natsconn

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/effectd/effectd/events/testkit/certtest"
)

func TestClientCertificateIsRenewedOnceItsKeyMatches(t *testing.T) {
	dir, next, ca := t.TempDir(), t.TempDir(), certtest.New(t)
	ca.Issue(t, dir, "old.test", time.Now().Add(time.Hour))
	ca.Issue(t, next, "new.test", time.Now().Add(time.Hour))
	option := Settings{Cert: filepath.Join(dir, "server.pem"), Key: filepath.Join(dir, "server.key")}.TLSOption()
	for _, step := range [][2]string{{"", "old.test"}, {"server.pem", "old.test"}, {"server.key", "new.test"}} {
		if file := step[0]; file != "" {
			if err := os.Rename(filepath.Join(next, file), filepath.Join(dir, file)); err != nil {
				t.Fatal(err)
			}
		}
		var o nats.Options
		if err := option(&o); err != nil {
			t.Fatalf("after replacing %q: error = %v, want none", step[0], err)
		}
		if c, err := o.TLSCertCB(); err != nil || c.Leaf.DNSNames[0] != step[1] {
			t.Fatalf("after replacing %q: certificate = %v, %v, want %s", step[0], c.Leaf.DNSNames, err, step[1])
		}
	}
}
