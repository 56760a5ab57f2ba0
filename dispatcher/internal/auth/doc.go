// Package auth adds credentials to outgoing HTTP requests. It supports basic authentication, OAuth
// 2 access tokens and AWS Signature Version 4.
//
// The package maintains the following invariants:
//
//	A1  Credentials come only from the caller. Nothing is read from the environment, from a
//	    file or from a metadata service.
//	A2  This package never sends the request that it authorizes. The only I/O that it performs
//	    is to request an access token or a role's credentials, and it does not follow redirects
//	    when doing so.
//	A3  A cached token is used only for the credential that it was obtained with, and is no
//	    longer used once it is about to expire.
//	A4  Errors never contain secrets, tokens or free-form text from the token endpoint.
package auth
