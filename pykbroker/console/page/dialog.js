// The dialog for changes: a form, followed by a confirmation.

import { formatMessage } from "./components.js";
import { h } from "./dom.js";

/**
 * Open the dialog. An error from `summary` or `act` is shown in it.
 *
 * fields: The form, as [{name, label, value, hint, kind: "text" | "number" | "area" | "choice" | "check", options}].
 *   A field {draw} creates an element that keeps its own state. Without fields, only the confirmation is shown.
 * summary(values): Returns the elements that describe the change. It may call the API.
 * confirmText: Text that the user must type to confirm.
 * isDangerous(): Whether the change destroys something. It is called after `summary`.
 * act(values): Applies the change.
 */
export function openDialog({ title, fields = [], summary, confirmText, action, isDangerous, act }) {
  const dialog = h("dialog", { "aria-label": title, onclose: () => dialog.remove() });
  const values = Object.fromEntries(fields.map((field) => [field.name, field.value ?? ""]));
  const close = () => dialog.close();

  const show = (content, onBack, nextLabel, onNext, kind) => {
    const errorLine = h("p", { class: "bad", role: "alert" });
    const onsubmit = async (event) => {
      event.preventDefault();
      const buttons = [...event.target.querySelectorAll("button")];
      buttons.forEach((button) => (button.disabled = true));
      try {
        await onNext();
      } catch (error) {
        errorLine.replaceChildren(...formatMessage(error.message));
      }
      buttons.forEach((button) => (button.disabled = false));
    };
    const buttons = [
      h("button", { type: "button", onclick: onBack }, onBack === close ? "Cancel" : "Back"),
      h("button", { class: kind }, nextLabel),
    ];
    dialog.replaceChildren(
      h(
        "form",
        { onsubmit },
        h("h2", null, title),
        content,
        errorLine,
        h("p", { class: "buttons" }, buttons),
      ),
    );
    dialog.querySelector("input, textarea, .buttons button:last-child")?.focus();
  };

  const showForm = () =>
    show(
      fields.map((field) => (field.draw ? field.draw() : input(field, values))),
      close,
      "Continue",
      showConfirmation,
      "strong",
    );

  const showConfirmation = async () => {
    const description = await summary(values);
    const confirmInput =
      confirmText && h("input", { required: true, autocomplete: "off", spellcheck: "false" });
    const confirmField =
      confirmText &&
      h("label", null, h("span", null, "Type ", h("strong", null, confirmText), " to confirm"), confirmInput);
    const apply = async () => {
      if (confirmText && confirmInput.value !== confirmText)
        throw new Error(`“${confirmInput.value}” does not match`);
      await act(values);
      dialog.close();
    };
    show(
      [description, confirmField],
      fields.length ? showForm : close,
      action,
      apply,
      isDangerous?.() ? "danger strong" : "strong",
    );
  };

  document.body.append(dialog);
  dialog.showModal();
  if (fields.length) showForm();
  else
    showConfirmation().catch((error) =>
      show(h("p", null, formatMessage(error.message)), close, "Close", close, ""),
    );
}

function input({ name, label, hint, kind, options, ...attributes }, values) {
  if (kind === "check") {
    const store = (event) => (values[name] = event.target.checked);
    return h(
      "label",
      { class: "check" },
      h("input", { type: "checkbox", checked: values[name] === true, onchange: store }),
      label,
    );
  }
  const store = (event) => (values[name] = event.target.value);
  const common = { name, oninput: store, autocomplete: "off", spellcheck: "false" };
  let field;
  if (kind === "area") {
    field = h("textarea", { ...common, rows: attributes.rows ?? 3 });
    field.value = values[name];
  } else if (kind === "choice") {
    field = h(
      "select",
      common,
      options.map(([value, title]) => h("option", { value, selected: value === values[name] }, title)),
    );
  } else
    field = h("input", {
      ...attributes,
      ...common,
      value: values[name],
      inputmode: kind === "number" && "numeric",
    });
  return h("label", null, h("span", null, label), field, hint && h("small", null, hint));
}
