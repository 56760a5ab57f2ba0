package home

import (
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/base/atomicfile"
	"github.com/effectd/effectd/events/objectstore"
)

// ErrNoSecret is returned when a secret's file is empty.
var ErrNoSecret = errors.New("the secret is empty")

// ReadSecret reads a secret from a file. It strips a byte-order mark and surrounding blank lines.
func ReadSecret(file string) (string, error) {
	saved, err := os.ReadFile(file)
	if err != nil {
		return "", err
	}
	defer clear(saved)
	secret, err := parseSecret(saved)
	if err != nil {
		return "", fmt.Errorf("%s: %w", file, err)
	}
	return secret, nil
}

// parseSecret strips the characters that editors and shells add around a secret: a byte-order mark,
// line breaks and blank lines. The secret need not be valid UTF-8.
func parseSecret(saved []byte) (string, error) {
	text, err := events.PlainText(saved)
	if errors.As(err, new(*events.NotUTF8Error)) {
		text, err = saved, nil
	}
	if err != nil {
		return "", err
	}
	lines := strings.Split(string(text), "\n")
	blank := func(i int) bool { return strings.TrimSpace(lines[i]) == "" }
	for len(lines) > 0 && blank(0) {
		lines = lines[1:]
	}
	for len(lines) > 0 && blank(len(lines)-1) {
		lines = lines[:len(lines)-1]
	}
	if len(lines) == 0 {
		return "", ErrNoSecret
	}
	secret := strings.TrimSuffix(strings.Join(lines, "\n"), "\r")
	secret = trimInvisibleChars(secret)
	if secret == "" {
		return "", ErrNoSecret
	}
	return secret, nil
}

// trimInvisibleChars removes invisible characters, such as U+00A0 and U+200B, that can surround a
// secret copied from a web page or a chat message. Leading or trailing whitespace that consists
// only of ASCII characters is preserved, because spaces can be part of a password.
func trimInvisibleChars(secret string) string {
	if !utf8.ValidString(secret) {
		return secret
	}
	isInvisible := func(r rune) bool { return unicode.IsSpace(r) || unicode.Is(unicode.Cf, r) }
	isASCII := func(s string) bool { return utf8.RuneCountInString(s) == len(s) }
	if rest := strings.TrimRightFunc(secret, isInvisible); !isASCII(secret[len(rest):]) {
		secret = rest
	}
	if rest := strings.TrimLeftFunc(secret, isInvisible); !isASCII(secret[:len(secret)-len(rest)]) {
		secret = rest
	}
	return secret
}

// CredentialsEnv is the environment variable that points to the service manager's credentials
// directory.
const CredentialsEnv = "CREDENTIALS_DIRECTORY"

// Credential reads a named secret that the service manager passed to this process (see
// LoadCredential= in systemd.exec(5)). It returns [os.ErrNotExist] if there is no such secret.
func Credential(name string) (string, error) {
	dir := os.Getenv(CredentialsEnv)
	if dir == "" {
		return "", os.ErrNotExist
	}
	return ReadSecret(filepath.Join(dir, name))
}

// Secret returns the value of an operation's secret. It looks first in the environment, then for a
// [Credential], and finally in dir, unless dir is empty. An empty value is treated as missing, and
// values are never cached.
//
// While a secret is being rotated, callers also look up its previous value, under the names
// `NAME.previous` and `NAME_PREVIOUS`.
func Secret(dir, name string) (string, error) {
	if strings.HasPrefix(name, rootKeyEnv) {
		return "", os.ErrNotExist
	}
	if secret, err := parseSecret([]byte(os.Getenv(name))); err == nil {
		return secret, nil
	}
	return readSecretFile(dir, name)
}

// Secret is like the function [Secret], but never returns the credentials that the environment
// holds for a backup or an archive in object storage.
func (c Config) Secret(dir, name string) (string, error) {
	if c.ReservesVariable(name) {
		return readSecretFile(dir, name)
	}
	return Secret(dir, name)
}

// ReservesVariable reports whether an environment variable holds credentials for the backup or the
// archive, which no operation may use.
func (c Config) ReservesVariable(name string) bool {
	return (name == "AWS_ACCESS_KEY_ID" || name == "AWS_SECRET_ACCESS_KEY" || name == "AWS_SESSION_TOKEN") &&
		(objectstore.IsURL(c.Backup) || objectstore.IsURL(c.Archive.Dir))
}

func readSecretFile(dir, name string) (string, error) {
	if name == "" || strings.ContainsAny(name, `/\`) || strings.HasPrefix(name, ".") {
		return "", os.ErrNotExist
	}
	secret, err := Credential(name)
	if err != nil && dir != "" {
		secret, err = ReadSecret(filepath.Join(dir, name))
	}
	return secret, err
}

// minTokenLength is long enough to make a token impractical to guess.
const minTokenLength = 16

// Token reads the token that an effectd service uses to authenticate its clients. If the file does
// not exist, Token generates a token and writes it to the file. If that write fails, Token returns
// both the usable token and the error.
func Token(file string) (string, error) {
	token, err := ReadSecret(file)
	if errors.Is(err, os.ErrNotExist) {
		token = rand.Text()
		return token, atomicfile.Write(file, []byte(token+"\n"), secretMode)
	}
	token = strings.TrimSpace(token)
	if errors.Is(err, ErrNoSecret) || err == nil && len(token) < minTokenLength {
		return "", fmt.Errorf("%s: the token must be at least %d characters long; delete the file to generate a new token", file, minTokenLength)
	}
	return token, err
}
