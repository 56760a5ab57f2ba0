// Package soaktest runs the effectd binary under a steady load, and checks that its memory and its
// open files level off. It contains only a test, which needs Linux:
//
//	go test -tags soak -v -timeout 0 ./cmd/effectd/internal/soaktest -soak.duration 1h -soak.rate 50
package soaktest
