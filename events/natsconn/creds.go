package natsconn

import (
	"bytes"
	"encoding/base64"
	"encoding/json/v2"
	"errors"
	"fmt"
	"os"
	"strings"
)

// ErrNoJWT is returned when a credentials file does not exist or does not contain a JWT for the
// key.
var ErrNoJWT = errors.New("no user JWT found")

// CredsFile returns the path of the credentials file that accompanies a key file.
func CredsFile(keyFile string) string {
	return strings.TrimSuffix(strings.TrimSuffix(keyFile, ".next"), ".nk") + ".creds"
}

// ReadJWT returns the JWT for publicKey from a credentials file. The file can contain several JWTs,
// because a node has one for each of its keys. ReadJWT does not verify the JWT; the server does
// that.
func ReadJWT(file, publicKey string) (string, error) {
	text, err := readText(file)
	if errors.Is(err, os.ErrNotExist) {
		return "", fmt.Errorf("%w: %w", ErrNoJWT, err)
	}
	if err != nil {
		return "", fmt.Errorf("read credentials: %w", err)
	}
	defer clear(text)
	for line := range bytes.Lines(text) {
		line = bytes.TrimSpace(line)
		if parseJWTSubject(line) == publicKey {
			return string(line), nil
		}
	}
	return "", fmt.Errorf("%w for the key %s in %s", ErrNoJWT, publicKey, file)
}

// parseJWTSubject returns the subject of a JWT, or "" if line is not a JWT.
func parseJWTSubject(line []byte) string {
	parts := bytes.SplitN(line, []byte("."), 4)
	if len(parts) != 3 {
		return ""
	}
	var claims struct {
		Subject string `json:"sub"`
	}
	payload, err := base64.RawURLEncoding.AppendDecode(nil, parts[1])
	if err != nil || json.Unmarshal(payload, &claims) != nil {
		return ""
	}
	return claims.Subject
}
