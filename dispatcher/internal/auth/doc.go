// Package auth adds credentials to outgoing HTTP requests: basic authentication, OAuth 2 access
// tokens and AWS Signature Version 4.
//
// Invariants:
//
//	A1  Credentials come only from the caller. Nothing is read from the environment, from a
//	    file or from a metadata service.
//	A2  This package never sends the request that it authorizes. Its only I/O is the request for
//	    an access token, which follows no redirect.
//	A3  A cached token is used only with the credential that obtained it, and not shortly before
//	    it expires.
//	A4  An error contains no secret, no token and no free text from the token endpoint.
package auth
