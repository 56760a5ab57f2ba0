// @ts-ignore: the declarations also describe the CommonJS entry, which "module": "node16" cannot know
export * from "./index.js";
