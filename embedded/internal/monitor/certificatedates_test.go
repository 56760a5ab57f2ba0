package monitor_test

import (
	"encoding/base64"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/effectd/effectd/embedded/internal/monitor"
	"github.com/effectd/effectd/events/testkit/certtest"
)

func TestEveryCertificateOfChainHasDate(t *testing.T) {
	authority, dir, until := certtest.New(t), t.TempDir(), time.Now().Add(90*day).Truncate(time.Second)
	authority.Issue(t, dir, "client.test", until)
	var text []byte
	for _, file := range []string{filepath.Join(dir, "server.key"), filepath.Join(dir, "server.pem"), authority.File} {
		part, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		text = append(text, part...)
	}
	got := monitor.ParseChain(monitor.Certificate{Source: "CERT"}, text)
	if len(got) != 2 || got[0].Issuer != "" || !got[0].NotAfter.Equal(until) || got[1].Issuer != "test authority" || !got[1].NotAfter.Before(until) {
		t.Errorf("chain = %+v, want the certificate, and then its issuer with an earlier date", got)
	}
}

func TestEarliestJWTHasDate(t *testing.T) {
	jwt := func(claims string) string {
		return "-----BEGIN NATS USER JWT-----\nhead." + base64.RawURLEncoding.EncodeToString([]byte(claims)) + ".signature\n"
	}
	permanent := jwt(`{"iat":10}`)
	if got := monitor.ParseJWTs("a.creds", permanent); len(got) != 0 {
		t.Errorf("dates of a JWT without expiry = %+v, want none", got)
	}
	got := monitor.ParseJWTs("a.creds", permanent+jwt(`{"iat":20,"exp":900}`)+jwt(`{"iat":30,"exp":800}`))
	if !slices.ContainsFunc(got, func(c monitor.Certificate) bool { return c.NotBefore.Unix() == 30 && c.NotAfter.Unix() == 800 }) {
		t.Errorf("dates = %+v, want those of the last JWT", got)
	}
}
