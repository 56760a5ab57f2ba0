package auth

import "encoding/base64"

// Basic returns the credentials for the Authorization header of the Basic scheme (RFC 7617).
func Basic(user, password string) string {
	return base64.StdEncoding.EncodeToString([]byte(user + ":" + password))
}
