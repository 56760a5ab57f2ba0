// Package words, which only effectd should import, formats events, effects and amounts as short
// English phrases, so that the command line and the console describe them identically.
package words
