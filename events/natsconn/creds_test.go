package natsconn

import (
	"encoding/base64"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestReadJWT(t *testing.T) {
	jwt := func(key string) string {
		return "e30." + base64.RawURLEncoding.EncodeToString([]byte(`{"sub":"`+key+`"}`)) + ".c2ln"
	}
	file := filepath.Join(t.TempDir(), "node.creds")
	if _, err := ReadJWT(file, "UA"); !errors.Is(err, ErrNoJWT) {
		t.Errorf("missing file: %v", err)
	}
	text := "\ufeff-----BEGIN NATS USER JWT-----\r\n" + jwt("UA") + "\r\nSUSECRET\r\nnot.a.jwt\r\n  " + jwt("UB")
	if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	for _, key := range []string{"UA", "UB"} {
		if got, err := ReadJWT(file, key); err != nil || got != jwt(key) {
			t.Errorf("ReadJWT(%s) = %q, %v", key, got, err)
		}
	}
	// The error must not reveal the file's contents (invariant C3).
	if _, err := ReadJWT(file, "UC"); !errors.Is(err, ErrNoJWT) || strings.Contains(err.Error(), "SUSECRET") {
		t.Errorf("another key: %v", err)
	}
}
