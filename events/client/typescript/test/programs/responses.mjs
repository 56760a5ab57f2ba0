// Sends a POST with each library so that it returns the response, whatever its status.
import axios from "axios";
import got from "got";
import ky from "ky";
import fetch3 from "node-fetch";
import fetch2 from "node-fetch2";
import superagent from "superagent";
import undici from "undici";

export { once } from "@effectd/client";

export const libraries = {
  axios: (url) => axios.post(url, {}, { proxy: false, validateStatus: null }),
  "axios, with its error as the value": (url) => axios.post(url, {}, { proxy: false }).catch((error) => error),
  got: (url) => got.post(url, { throwHttpErrors: false }),
  ky: (url) => ky.post(url, { throwHttpErrors: false }),
  "node-fetch 2": (url) => fetch2(url, { method: "POST" }),
  "node-fetch 3": (url) => fetch3(url, { method: "POST" }),
  superagent: (url) => superagent.post(url).ok(() => true),
  "undici.fetch": (url) => undici.fetch(url, { method: "POST" }),
  "undici.request": (url) => undici.request(url, { method: "POST" }),
};
