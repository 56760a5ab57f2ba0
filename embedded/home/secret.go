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
)

// ErrNoSecret: the file of a secret is empty.
var ErrNoSecret = errors.New("it is empty")

// ReadSecret reads a secret from its file, as a person saved it: see [secretIn].
func ReadSecret(file string) (string, error) {
	saved, err := os.ReadFile(file)
	if err != nil {
		return "", err
	}
	defer clear(saved)
	secret, err := secretIn(saved)
	if err != nil {
		return "", fmt.Errorf("%s: %w", file, err)
	}
	return secret, nil
}

// secretIn is a secret without what editors and shells put around it: a byte-order mark, and the
// line breaks and blank lines before and behind it. It may have bytes that are no UTF-8.
func secretIn(saved []byte) (string, error) {
	text, err := events.PlainText(saved)
	var other *events.NotUTF8Error
	if errors.As(err, &other) {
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
	if secret = trimPasted(secret); secret == "" {
		return "", ErrNoSecret
	}
	return secret, nil
}

// trimPasted removes the invisible characters that copying from a web page or a chat adds around a
// secret, such as U+00A0 and U+200B. Plain spaces alone stay, because a password may contain them.
func trimPasted(secret string) string {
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

// CredentialsEnv names the directory in which the service manager hands secrets to a process.
const CredentialsEnv = "CREDENTIALS_DIRECTORY"

// Credential reads the secret that the service manager has handed to this process under a
// name: systemd.exec(5), LoadCredential=. [os.ErrNotExist] if it has handed over none.
func Credential(name string) (string, error) {
	dir := os.Getenv(CredentialsEnv)
	if dir == "" {
		return "", os.ErrNotExist
	}
	return ReadSecret(filepath.Join(dir, name))
}

// Secret returns a secret of an operation from the environment, or else as a [Credential], or else
// from a file in dir, unless dir is empty. An empty value counts as missing. Nothing is cached.
// During a rotation, callers also look up NAME.previous and NAME_PREVIOUS.
func Secret(dir, name string) (string, error) {
	if secret, err := secretIn([]byte(os.Getenv(name))); err == nil {
		return secret, nil
	}
	if name == "" || strings.ContainsAny(name, `/\`) || strings.HasPrefix(name, ".") {
		return "", os.ErrNotExist
	}
	secret, err := Credential(name)
	if err != nil && dir != "" {
		secret, err = ReadSecret(filepath.Join(dir, name))
	}
	return secret, err
}

// shortestToken is enough for a word that nobody guesses.
const shortestToken = 16

// Token reads the word by which a service of this program knows who may ask it, or makes the word
// and its file. A token beside an error is good, and could not be written.
func Token(file string) (string, error) {
	token, err := ReadSecret(file)
	if errors.Is(err, os.ErrNotExist) {
		token = rand.Text()
		return token, os.WriteFile(file, []byte(token+"\n"), secretMode)
	}
	if token = strings.TrimSpace(token); errors.Is(err, ErrNoSecret) || err == nil && len(token) < shortestToken {
		return "", fmt.Errorf("%s: the token has to have at least %d characters; delete the file to have one made", file, shortestToken)
	}
	return token, err
}
