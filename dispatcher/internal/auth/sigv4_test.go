package auth

import (
	"slices"
	"testing"
	"time"

	"github.com/effectd/effectd/dispatcher/httpcall"
)

// The credentials, requests and signatures come from the examples in Amazon's documentation.
func TestSigV4Examples(t *testing.T) {
	s3 := SigV4{Service: "s3", Region: "us-east-1", AccessKeyID: "AKIAIOSFODNN7EXAMPLE", SecretAccessKey: "wJalrXUtnFEMI/K7MDENG/bPxRfiCYEXAMPLEKEY"}
	other := SigV4{Service: "service", Region: "us-east-1", AccessKeyID: "AKIDEXAMPLE", SecretAccessKey: "wJalrXUtnFEMI/K7MDENG+bPxRfiCYEXAMPLEKEY"}
	may, august := time.Date(2013, 5, 24, 0, 0, 0, 0, time.UTC), time.Date(2015, 8, 30, 12, 36, 0, 0, time.UTC)
	for _, tc := range []struct {
		signer    SigV4
		at        time.Time
		url       string
		header    [][2]string
		signature string
	}{
		{s3, may, "https://examplebucket.s3.amazonaws.com/test.txt", [][2]string{{"Range", "bytes=0-9"}}, "f0e8bdb87c964420e857bd35b5d6ed310bd44f0170aba48dd91039c6036bdb41"},
		{s3, may, "https://examplebucket.s3.amazonaws.com:443/?prefix=J&max-keys=2", nil, "34b48302e7b5fa45bde8084f4b7868a86f0a534bc59db6670ed5711ef69dc6f7"},
		{other, august, "https://example.amazonaws.com/", nil, "5fa00fa31553b73ebf1942676e86291e8372ff2a2260956d9b8aae1d763fbf31"},
	} {
		_, got, err := tc.signer.Sign(t.Context(), httpcall.Call{Method: "GET", URL: tc.url, Header: tc.header}, tc.at)
		if err != nil || got != tc.signature {
			t.Errorf("%s: got %s, %v", tc.url, got, err)
		}
	}
}

// Signing must not lose any query parameters. The AWS signer parses the query, and silently drops
// any parameter that it cannot parse.
func TestSigV4PreservesQueryParameters(t *testing.T) {
	s3 := SigV4{Service: "s3", Region: "r", AccessKeyID: "id", SecretAccessKey: "key"}
	for query, want := range map[string]string{"versionId=a;b": "http://127.0.0.1/b/k?versionId=a%3Bb", "versionId=100%": ""} {
		got, _, err := s3.Sign(t.Context(), httpcall.Call{Method: "DELETE", URL: "http://127.0.0.1/b/k?" + query}, time.Unix(0, 0))
		if got.URL != want || (err != nil) != (want == "") {
			t.Errorf("%s is sent as %q: %v", query, got.URL, err)
		}
	}
}

func TestSigV4EscapesS3Paths(t *testing.T) {
	s3 := SigV4{Service: "s3", Region: "r", AccessKeyID: "id", SecretAccessKey: "key", SessionToken: "session"}
	sign := func(path string) (httpcall.Call, string) {
		signed, signature, err := s3.Sign(t.Context(), httpcall.Call{Method: "HEAD", URL: "http://127.0.0.1" + path}, time.Unix(0, 0))
		if err != nil {
			t.Fatal(err)
		}
		return signed, signature
	}
	for _, tc := range []struct{ given, signed, sent string }{
		{"/b/a%2Fb%20c+d=e@%252F", "/b/a/b%20c%2Bd%3De%40%252F", "/b/a/b%20c%2Bd%3De%40%252F"},
		{"/b/..%2Fother", "/b/../other", "/b/..%2Fother"},
	} {
		got, signature := sign(tc.given)
		if _, want := sign(tc.signed); got.URL != "http://127.0.0.1"+tc.sent || signature != want {
			t.Errorf("%s is sent as %s", tc.given, got.URL)
		}
		if !slices.Contains(got.Header, [2]string{"X-Amz-Security-Token", "session"}) {
			t.Errorf("header %v", got.Header)
		}
	}
}
