// The control for a sound's audio. Choosing a file uploads it; the value is the id of the stored audio.

import { call } from "./api.js";
import { failure, h, notice, playButton, update } from "./dom.js";

/** @import {Attributes} from "./dom.js" */
/** @import {Control} from "./types.js" */

const MAX_BYTES = 6_000_000;
/** Asterisk's formats without a header, which the node must be told. */
const HEADERLESS = "sln slin sln12 sln16 sln24 sln32 sln44 sln48 sln96 sln192 ulaw ul mu ulw alaw al alw g722 gsm";
const ACCEPTED = `wav wav49 mp3 m4a ogg oga opus ${HEADERLESS}`.replace(/\w+ ?/g, (name) => `.${name.trim()},`);

/** @param {File} file */
async function upload(file) {
  if (file.size > MAX_BYTES) {
    throw new Error("The file is larger than the limit of 6 MB. Convert it to MP3.");
  }
  const text = Array.from(new Uint8Array(await file.arrayBuffer()), (byte) => String.fromCharCode(byte)).join("");
  const extension = file.name.split(".").pop()?.toLowerCase() ?? "";
  const label = HEADERLESS.split(" ").includes(extension) ? `Asterisk .${extension}\n` : "";
  return /** @type {Promise<{audio: string, seconds: number}>} */ (call("sounds", { file: btoa(label + text) }));
}

/** @param {string} audio The id of stored audio. */
export const soundPlayer = (audio) => playButton(() => call(`sounds/${audio}`), audio);

/** @type {(value: unknown, attributes: Attributes) => Control} */
export function soundInput(value, attributes) {
  const [picker, status] = [h("input", { ...attributes, type: "file", accept: ACCEPTED }), h("div")];
  let audio = value ? String(value) : undefined;
  /** Why the form cannot be saved now. */
  let obstacle = "";
  const play = () => audio && soundPlayer(audio);
  status.append(play() || "");
  picker.addEventListener("change", async () => {
    const file = picker.files?.[0];
    obstacle = file ? "Wait until the file has been uploaded." : "";
    if (!file) return status.replaceChildren(play() || "");
    picker.disabled = true;
    update(status, notice("Uploading…"));
    try {
      const stored = await upload(file);
      [audio, obstacle] = [stored.audio, ""];
      update(status, notice(`Uploaded ${stored.seconds.toFixed(1)} s of audio.`, "good"), play());
    } catch (error) {
      obstacle = "The file was not uploaded. Choose another.";
      update(status, failure(error));
    }
    picker.disabled = false;
  });
  function read() {
    if (obstacle) throw new Error(obstacle);
    return audio;
  }
  return { element: h("div", { class: "sound" }, picker, status), read };
}
