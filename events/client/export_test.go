package client

var NewFakeClient = newFakeClient
