// The control for a sound's audio. Choosing a file uploads it; the value is the id of the stored audio.

import { call } from "./api.js";
import { button, failure, h, notice, update } from "./dom.js";

const MAX_BYTES = 6_000_000;

/** @param {File} file */
async function upload(file) {
  if (file.size > MAX_BYTES) {
    throw new Error("The file is larger than the limit of 6 MB. Use MP3, or fed-node sound add --file.");
  }
  const text = Array.from(new Uint8Array(await file.arrayBuffer()), (byte) => String.fromCharCode(byte)).join("");
  return /** @type {Promise<{audio: string, seconds: number}>} */ (call("sounds", { file: btoa(text) }));
}

/** @param {string} audio */
async function player(audio) {
  const { wav } = /** @type {{wav: string}} */ (await call(`sounds/${audio}`));
  return h("audio", { controls: true, autoplay: true, src: `data:audio/wav;base64,${wav}` });
}

/** @type {(field: unknown, value: unknown, id: string) => {element: HTMLElement, read: () => unknown}} */
export function soundInput(_field, value, id) {
  const [picker, status] = [h("input", { id, type: "file", accept: ".wav,.mp3,.ogg,.oga" }), h("div")];
  let audio = value ? String(value) : undefined;
  /** Why the form cannot be saved now. */
  let obstacle = "";
  const play = () => audio && button("Play", async () => audio && update(status, await player(audio)));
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
  return { element: h("div", { class: "items" }, picker, status), read };
}
