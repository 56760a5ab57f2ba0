package auth

import "encoding/base64"

// Basic encodes a user name and password for use in an Authorization header with HTTP Basic
// authentication (RFC 7617).
func Basic(user, password string) string {
	return base64.StdEncoding.EncodeToString([]byte(user + ":" + password))
}
