package operation

import (
	"crypto/md5"
	"crypto/sha1"
	"crypto/sha256"
	"fmt"
	"regexp"
	"slices"
	"strings"
)

var longHexPattern = regexp.MustCompile(`[0-9a-fA-F]{32,}`)

// FindDigests returns the digests in a text with which anybody could confirm a guess of one of the values.
// A service may name what it has stored by such a digest, as S3 does in an ETag.
func FindDigests(text string, values []string) []string {
	found := longHexPattern.FindAllString(text, -1)
	if len(found) == 0 {
		return nil
	}
	isDigest := map[string]bool{}
	for _, value := range values {
		for _, sum := range []any{md5.Sum([]byte(value)), sha1.Sum([]byte(value)), sha256.Sum256([]byte(value))} {
			isDigest[fmt.Sprintf("%x", sum)] = true
		}
	}
	return slices.DeleteFunc(found, func(hex string) bool { return !isDigest[strings.ToLower(hex)] })
}
