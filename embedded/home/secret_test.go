package home

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"unicode/utf16"

	"github.com/effectd/effectd/events"
)

// ReadSecret returns the same secret regardless of how an editor saved it.
func TestReadSecretStripsEditorArtifacts(t *testing.T) {
	file := filepath.Join(t.TempDir(), "token")
	for saved, want := range map[string]error{
		"s3cret": nil, "s3cret\n": nil, "s3cret\r\n": nil, "\ufeffs3cret\n": nil, "s3cret\n\n": nil, "s3cret\r\n  \r\n": nil, "\ns3cret": nil,
		"s3cret\u00a0\n": nil, "s3cret\u200b": nil, "\u200es3cret\u00a0 \r\n": nil, "\u200b\n": ErrNoSecret,
		"": ErrNoSecret, "\n": ErrNoSecret, "\ufeff\r\n": ErrNoSecret, "\xff\xfes\x003\x00": events.ErrUTF16,
	} {
		if err := os.WriteFile(file, []byte(saved), 0o600); err != nil {
			t.Fatal(err)
		}
		got, err := ReadSecret(file)
		if !errors.Is(err, want) || want == nil && got != "s3cret" {
			t.Errorf("%q is read as %q, %v", saved, got, err)
		}
	}
}

// Secrets that come from the environment or from systemd credentials are trimmed in the same way as
// secrets that are read from files.
func TestSecretIsTrimmedFromEverySource(t *testing.T) {
	dir, credentials := t.TempDir(), t.TempDir()
	for file, text := range map[string]string{filepath.Join(dir, "FILE"): "\ufefffile\n\n", filepath.Join(credentials, "HANDED"): "handed\r\n\r\n", filepath.Join(dir, "LATIN"): "caf\xe9\n"} {
		if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	t.Setenv(CredentialsEnv, credentials)
	t.Setenv("SET", "set\r\n\n")
	t.Setenv("FILE", "\n")
	for name, want := range map[string]string{"SET": "set", "HANDED": "handed", "FILE": "file", "LATIN": "caf\xe9", "MISSING": "", "../" + filepath.Base(dir) + "/FILE": ""} {
		if got, err := Secret(dir, name); got != want || (err == nil) != (want != "") {
			t.Errorf("%s is %q, %v; want %q", name, got, err, want)
		}
	}
}

// Key, token and policy files can still be read after an editor adds a byte-order mark and CRLF
// line endings. A file saved as UTF-16 causes an error that includes the file name.
func TestFilesAreReadableWithBOMAndCRLF(t *testing.T) {
	h := initHome(t)
	saved := func(file string, change func(string) string) {
		t.Helper()
		text, err := os.ReadFile(file)
		if err == nil {
			err = os.WriteFile(file, []byte(change(string(text))), 0o600)
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	windows := func(text string) string { return "\ufeff" + strings.ReplaceAll(text, "\n", "\r\n") + "\r\n" }
	wide := func(text string) string {
		out := []byte{0xff, 0xfe}
		for _, unit := range utf16.Encode([]rune(text)) {
			out = append(out, byte(unit), byte(unit>>8))
		}
		return string(out)
	}
	token := filepath.Join(t.TempDir(), "metrics.token")
	if _, err := Token(token); err != nil {
		t.Fatal(err)
	}
	producer := filepath.Join(h.KeysDir(), "producer.nk")
	for file, read := range map[string]func() (string, error){
		token:    func() (string, error) { return Token(token) },
		producer: func() (string, error) { return PublicKeyOf(producer) },
		h.PolicyFile(): func() (string, error) {
			text, err := ReadPolicy(h.PolicyFile())
			return strings.TrimSpace(string(text)), err
		},
		h.PayloadKeyFile(): func() (string, error) { text, err := h.PayloadKey(); return string(text), err },
	} {
		want, err := read()
		if err != nil || want == "" {
			t.Fatalf("%s: %q, %v", file, want, err)
		}
		saved(file, windows)
		if got, err := read(); got != want || err != nil {
			t.Errorf("%s, saved on Windows, is %q, %v; want %q", file, got, err, want)
		}
		saved(file, wide)
		if _, err := read(); !errors.Is(err, events.ErrUTF16) || !strings.Contains(err.Error(), file) {
			t.Errorf("%s, saved as UTF-16: %v", file, err)
		}
	}
}

// A secret can span several lines. During a rotation, its previous value can be stored as either
// `NAME.previous` or `NAME_PREVIOUS`.
func TestPreviousSecretIsFoundDuringRotation(t *testing.T) {
	const pem = "-----BEGIN PRIVATE KEY-----\nAAAA\nBBBB\n-----END PRIVATE KEY-----"
	dir, credentials := t.TempDir(), t.TempDir()
	for _, file := range []string{filepath.Join(dir, "KEY"), filepath.Join(dir, "KEY.previous"), filepath.Join(credentials, "HANDED.previous")} {
		if err := os.WriteFile(file, []byte(pem+"\n"), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	t.Setenv(CredentialsEnv, credentials)
	t.Setenv("SET_PREVIOUS", pem+"\n")
	for _, name := range []string{"KEY", "KEY.previous", "HANDED.previous", "SET_PREVIOUS"} {
		if got, err := Secret(dir, name); got != pem {
			t.Errorf("%s is %q, %v", name, got, err)
		}
	}
}
