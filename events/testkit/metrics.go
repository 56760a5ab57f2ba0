package testkit

import (
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// MetricsTokenFile returns the path of the metrics token in a data directory.
func MetricsTokenFile(dir string) string { return filepath.Join(dir, "keys", "metrics.token") }

// Scrape fetches a URL with the metrics token of a data directory.
func Scrape(t testing.TB, dir, url string) (status int, text string) {
	t.Helper()
	token, err := os.ReadFile(MetricsTokenFile(dir))
	if err != nil {
		t.Fatal(err)
	}
	request, err := http.NewRequestWithContext(t.Context(), http.MethodGet, url, http.NoBody)
	if err != nil {
		t.Fatal(err)
	}
	request.Header.Set("Authorization", "Bearer "+strings.TrimSpace(string(token)))
	request.Close = true
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = response.Body.Close() }()
	body, err := io.ReadAll(response.Body)
	if err != nil {
		t.Fatal(err)
	}
	return response.StatusCode, string(body)
}
