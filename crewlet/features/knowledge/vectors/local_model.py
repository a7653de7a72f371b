"""The child process of the local embedder: `python local_model.py [FOLDER]`.

It reads and writes one JSON value a line. It writes `[]` once the model is loaded, and then a
vector for each text that it reads. It exits when stdin is closed, so it never outlives the node. It
imports nothing from crewlet.
"""

import json
import os
import signal
import sys
from pathlib import Path
from typing import Any, Final

REPOSITORY: Final = "Xenova/all-MiniLM-L6-v2"
REVISION: Final = "751bff37182d3f1213fa05d7196b954e230abad9"
FILES: Final = ("onnx/model_quantized.onnx", "tokenizer.json")

MAX_TOKENS: Final = 256
NICENESS: Final = 10


def model_files(folder: str) -> list[Path]:
    """Return the paths of the model's files: in `folder`, or else in the Hugging Face cache.

    They are downloaded only if the cache lacks them.
    """
    if not folder:
        from huggingface_hub import hf_hub_download

        return [Path(hf_hub_download(REPOSITORY, name, revision=REVISION)) for name in FILES]
    if missing := [name for name in FILES if not Path(folder, name).is_file()]:
        raise FileNotFoundError(f"search.model_dir ({folder}) has no {missing[0]}")
    return [Path(folder, name) for name in FILES]


class Model:
    """Embeds one text at a time.

    There are no batches, because the 8-bit model's vector for a text depends on the rest of its
    batch.
    """

    def __init__(self, weights: Path, vocabulary: Path) -> None:
        import onnxruntime
        from tokenizers import Tokenizer

        options = onnxruntime.SessionOptions()
        options.intra_op_num_threads = options.inter_op_num_threads = 1
        self._session = onnxruntime.InferenceSession(str(weights), options)
        # The file would pad and cut every text to 128 tokens.
        settings = json.loads(vocabulary.read_bytes()) | {"padding": None, "truncation": None}
        tokenizer: Any = Tokenizer.from_str(json.dumps(settings))
        self._tokenizer = tokenizer.compile() if hasattr(tokenizer, "compile") else tokenizer

    def embed(self, text: str) -> list[float]:
        """Return the mean of the vectors of the text's first MAX_TOKENS tokens."""
        import numpy as np

        # The last token marks the end of the text, so it is kept when the text is cut.
        *first, last = self._tokenizer.encode(text).ids
        ids = np.array([[*first[: MAX_TOKENS - 1], last]], dtype=np.int64)
        inputs = {"input_ids": ids, "attention_mask": ids * 0 + 1, "token_type_ids": ids * 0}
        vector: list[float] = self._session.run(None, inputs)[0][0].mean(axis=0).tolist()
        return vector


def main(folder: str = "") -> None:
    """Serve until stdin ends. After an error, write it as a JSON string and exit."""
    # Ignore Ctrl-C, because the node still searches while it drains. A new process session would
    # keep the signal away too. But Linux may schedule each session as a group, which would undo the
    # low priority.
    signal.signal(signal.SIGINT, signal.SIG_IGN)
    answers = os.fdopen(os.dup(1), "w")
    os.dup2(2, 1)  # what a library prints must not mix with the answers
    try:
        model = Model(*model_files(folder))
        os.nice(NICENESS)
        print("[]", file=answers, flush=True)
        for line in sys.stdin.buffer:
            print(json.dumps(model.embed(json.loads(line))), file=answers, flush=True)
    except Exception as error:
        print(json.dumps(f"{type(error).__name__}: {error}"[:1000]), file=answers, flush=True)


if __name__ == "__main__":
    main(*sys.argv[1:])
