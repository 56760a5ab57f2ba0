package site

import (
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/events/testkit/certtest"
)

func TestCertificateIsRenewedOnlyWhenCompleteAndValid(t *testing.T) {
	dir, next, ca, now := t.TempDir(), t.TempDir(), certtest.New(t), time.Now()
	ca.Issue(t, dir, "old.test", now.Add(time.Hour))
	ca.Issue(t, next, "new.test", now.Add(time.Hour))
	files := home.TLSConfig{Cert: filepath.Join(dir, "server.pem"), Key: filepath.Join(dir, "server.key")}
	served, err := LoadServerCert(files)
	if err != nil {
		t.Fatal(err)
	}
	cert, _ := os.ReadFile(filepath.Join(next, "server.pem"))
	cert = append(cert, "-----BEGIN CERTIFICATE REQUEST-----\nAAAA\n-----END CERTIFICATE REQUEST-----\n"...)
	key, _ := os.ReadFile(filepath.Join(next, "server.key"))
	for _, step := range []struct {
		name, file string
		text       []byte
		at         time.Duration
		want       string
	}{
		{"empty", files.Cert, nil, 0, "old.test"},
		{"without its key", files.Cert, slices.Concat(cert, cert[:100]), 0, "old.test"},
		{"with a truncated chain", files.Key, key, 0, "old.test"},
		{"not valid yet", files.Cert, cert, -100 * time.Hour, "old.test"},
		{"expired", files.Cert, cert, 2 * time.Hour, "old.test"},
		{"announced", files.Cert, cert, 0, "old.test"},
		{"complete", files.Cert, cert, 0, "new.test"},
	} {
		os.WriteFile(step.file, step.text, 0o600)
		isRenewed, err := served.Renew(files, now.Add(step.at))
		if got := served.Current.Load().Name; got != step.want || (served.Next.Load() != nil) != (step.name == "announced") || isRenewed != (err == nil) {
			t.Fatalf("%s: serving %s (renewed: %v, %v), want %s", step.name, got, isRenewed, err, step.want)
		}
	}
	if isRenewed, err := served.Renew(files, now); isRenewed || err != nil {
		t.Errorf("unchanged: renewed = %v, %v, want false", isRenewed, err)
	}
}
