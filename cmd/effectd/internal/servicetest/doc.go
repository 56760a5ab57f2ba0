// Package servicetest tests effectd's contracts against the services that they describe. It
// contains only tests.
//
// The default tier compares rendered requests with the providers' documents, and checks what the
// shipped contracts conclude from responses. The system tier starts the third-party servers that
// .ci/services installs, on loopback, and drives the effectd program against them. Through each
// server an effect succeeds, a lost response becomes unknown, a query settles it correctly if the
// server has one, and no request arrives twice.
package servicetest
